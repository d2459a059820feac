package cluster

import (
	"encoding/binary"
	"fmt"
)

// The relays understand just enough of the peer protocol to tell who opened a connection, and which
// consensus protocol it carries. See "On the wire" in docs/internals/formats.md.
const (
	handshakeSize = 64
	clusterOffset = 24
	senderOffset  = 32
	frameVersion  = 4
	consensusTag  = 1
)

var protocolNames = map[byte]string{1: "raft", 2: "paxos", 3: "zab"}

var littleEndian = binary.LittleEndian

// sender returns the member ID in a handshake, which is zero for a node that is not a member yet.
func sender(handshake []byte) uint64 { return littleEndian.Uint64(handshake[senderOffset:]) }

// carriesFrames returns false for tunnels and for connections that carry a single request.
func carriesFrames(handshake []byte) bool { return littleEndian.Uint64(handshake[clusterOffset:]) != 0 }

// A tap parses what the dialling node sends after its handshake, and reports the protocol of each
// consensus message.
type tap struct {
	report     func(protocol string)
	pending    []byte
	introduced bool
}

func (t *tap) Write(data []byte) (int, error) {
	t.pending = append(t.pending, data...)
	for {
		// The introduction has only a length, whereas a frame also has a checksum.
		headerSize := 4
		if t.introduced {
			headerSize = 8
		}
		payload, rest, ok := cutRecord(t.pending, 0, headerSize)
		if !ok {
			return len(data), nil
		}
		if t.introduced && len(payload) >= 2 && littleEndian.Uint16(payload) == frameVersion {
			t.scan(payload[2:])
		}
		t.pending, t.introduced = rest, true
	}
}

func (t *tap) scan(messages []byte) {
	for {
		body, rest, ok := cutRecord(messages, 1, 5)
		if !ok {
			return
		}
		if messages[0] == consensusTag {
			t.report(protocolOf(body))
		}
		messages = rest
	}
}

// protocolOf skips the group, era and incarnation at the start of a consensus message.
func protocolOf(body []byte) string {
	for range 2 {
		_, size := binary.Uvarint(body)
		body = body[max(size, 0):]
	}
	if len(body) > 8 && protocolNames[body[8]] != "" {
		return protocolNames[body[8]]
	}
	return "unknown"
}

// cutRecord splits off a record whose header contains the length of its body.
func cutRecord(data []byte, lengthOffset, headerSize int) (body, rest []byte, ok bool) {
	if len(data) < headerSize {
		return nil, nil, false
	}
	end := headerSize + int(littleEndian.Uint32(data[lengthOffset:]))
	if len(data) < end {
		return nil, nil, false
	}
	return data[headerSize:end], data[end:], true
}

// CheckTraffic returns the number of consensus messages so far, or an error unless they all belong
// to the protocol under test. Unlike the status, this does not rely on what the nodes claim to run.
func (c *Cluster) CheckTraffic() (int, error) {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	counts := c.network.messages
	if counts[c.protocol] == 0 || len(counts) > 1 {
		return 0, fmt.Errorf("expected only %s messages between the nodes, but saw %v", c.protocol, counts)
	}
	return counts[c.protocol], nil
}
