package cluster

import (
	"io"
	"net"
	"sync"
)

// A partition describes which peer connections are cut, and how.
type partition struct {
	// separates returns whether the members with these IDs cannot reach each other.
	separates func(a, b uint64) bool
	// reset closes the connections, like a firewall that rejects packets. Otherwise their data is
	// held back until the partition heals, as TCP retransmission would.
	reset bool
}

func isolating(id uint64, reset bool) *partition {
	return &partition{reset: reset, separates: func(a, b uint64) bool { return (a == id) != (b == id) }}
}

// A network relays the traffic between nodes, which makes partitions possible without root. Each
// node advertises the address of its relay as its peer URL, so no other node learns its real one.
type network struct {
	mu        sync.Mutex
	changed   *sync.Cond
	partition *partition
	links     map[*link]struct{}
	// messages counts the consensus messages by protocol.
	messages map[string]int
}

// A link is one relayed connection.
type link struct {
	// from is zero if the dialling node did not identify itself.
	from               uint64
	to                 *relay
	dialler, recipient net.Conn
}

func newNetwork() *network {
	n := &network{links: map[*link]struct{}{}, messages: map[string]int{}}
	n.changed = sync.NewCond(&n.mu)
	return n
}

// set replaces the current partition. A nil partition heals the network.
func (n *network) set(p *partition) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.partition = p
	for l := range n.links {
		if n.isCut(l) && p.reset {
			l.close()
		}
	}
	n.changed.Broadcast()
}

// isCut treats an anonymous connection as cut by every partition, so that it cannot be a way around.
func (n *network) isCut(l *link) bool {
	return n.partition != nil && (l.from == 0 || n.partition.separates(l.from, l.to.id))
}

// pass waits until data may cross the link, and returns false if the link must be reset instead.
func (n *network) pass(l *link) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	for n.isCut(l) && !n.partition.reset {
		n.changed.Wait()
	}
	return !n.isCut(l)
}

// carry relays a connection in both directions until either side closes it.
func (n *network) carry(l *link, handshake []byte) {
	n.locked(func() { n.links[l] = struct{}{} })
	defer n.locked(func() { delete(n.links, l) })
	defer l.close()
	if !n.pass(l) {
		return
	}
	if _, err := l.recipient.Write(handshake); err != nil {
		return
	}
	var inbound io.Reader = l.dialler
	if carriesFrames(handshake) {
		inbound = io.TeeReader(inbound, &tap{report: n.count})
	}
	go n.pipe(l, l.dialler, l.recipient)
	n.pipe(l, l.recipient, inbound)
}

func (n *network) count(protocol string) {
	n.locked(func() { n.messages[protocol]++ })
}

func (n *network) pipe(l *link, to io.Writer, from io.Reader) {
	defer l.close()
	buffer := make([]byte, 32<<10)
	for {
		size, readErr := from.Read(buffer)
		// The end of the stream must not cross a partition either.
		if !n.pass(l) {
			return
		}
		if _, err := to.Write(buffer[:size]); err != nil || readErr != nil {
			return
		}
	}
}

func (n *network) locked(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

func (l *link) close() {
	l.dialler.Close()
	l.recipient.Close()
}

// A relay accepts the peer connections of one node.
type relay struct {
	network *network
	// addr is the advertised address, and target is where the node listens.
	addr, target string
	// id is the member ID of the node. It is protected by the network's mutex.
	id       uint64
	listener net.Listener
}

// listen starts accepting connections, unless the relay already does.
func (r *relay) listen() error {
	if r.listener != nil {
		return nil
	}
	listener, err := net.Listen("tcp", r.addr)
	if err != nil {
		return err
	}
	r.listener = listener
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go r.serve(conn)
		}
	}()
	return nil
}

// refuse makes new connections fail as they would if the node's process were gone.
func (r *relay) refuse() {
	if r.listener != nil {
		r.listener.Close()
		r.listener = nil
	}
}

func (r *relay) serve(dialler net.Conn) {
	defer dialler.Close()
	handshake := make([]byte, handshakeSize)
	if _, err := io.ReadFull(dialler, handshake); err != nil {
		return
	}
	if recipient, err := net.Dial("tcp", r.target); err == nil {
		r.network.carry(&link{sender(handshake), r, dialler, recipient}, handshake)
	}
}
