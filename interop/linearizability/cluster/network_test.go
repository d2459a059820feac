package cluster

import (
	"io"
	"net"
	"slices"
	"testing"
)

const recipientID = 1

// relayed returns both ends of a connection from the member with this ID, and discards its handshake.
func relayed(t *testing.T, n *network, from uint64) (dialler, recipient net.Conn) {
	dialler, inbound := net.Pipe()
	outbound, recipient := net.Pipe()
	t.Cleanup(func() { dialler.Close(); recipient.Close() })
	go n.carry(&link{from, &relay{id: recipientID}, inbound, outbound}, make([]byte, handshakeSize))
	if _, err := io.ReadFull(recipient, make([]byte, handshakeSize)); err != nil {
		t.Fatal(err)
	}
	return dialler, recipient
}

func TestAResetClosesOnlyTheConnectionsThatMayCrossThePartition(t *testing.T) {
	for from, survives := range map[uint64]bool{2: false, 3: true, 0: false} {
		n := newNetwork()
		dialler, recipient := relayed(t, n, from)
		n.set(isolating(2, true))
		go dialler.Write([]byte{7})
		if _, err := recipient.Read(make([]byte, 1)); (err == nil) != survives {
			t.Errorf("connection from member %d: read returned %v", from, err)
		}
	}
}

func TestHeldDataArrivesOnlyIfThePartitionHeals(t *testing.T) {
	for next, arrives := range map[*partition]bool{nil: true, isolating(2, true): false} {
		n := newNetwork()
		dialler, recipient := relayed(t, n, 2)
		n.set(isolating(2, false))
		// The pipe is unbuffered, so the relay has the data once the write returns.
		dialler.Write([]byte{7})
		n.set(next)
		if _, err := recipient.Read(make([]byte, 1)); (err == nil) != arrives {
			t.Errorf("expected arrival = %t, but read returned %v", arrives, err)
		}
	}
}

func TestTheTapFindsConsensusMessagesHoweverTheStreamIsSplit(t *testing.T) {
	message := func(tag, protocol byte) []byte {
		return slices.Concat([]byte{tag, 12, 0, 0, 0, 0x81, 1, 0}, make([]byte, 8), []byte{protocol})
	}
	payload := slices.Concat([]byte{frameVersion, 0}, message(consensusTag, 3), message(9, 1), message(consensusTag, 2))
	introduction, frameHeader := []byte{1, 0, 0, 0, 42}, []byte{byte(len(payload)), 0, 0, 0, 0, 0, 0, 0}
	stream := slices.Concat(introduction, frameHeader, payload)
	for size := 1; size <= len(stream); size++ {
		var seen []string
		tap := tap{report: func(protocol string) { seen = append(seen, protocol) }}
		for chunk := range slices.Chunk(stream, size) {
			tap.Write(chunk)
		}
		if !slices.Equal(seen, []string{"zab", "paxos"}) {
			t.Errorf("chunks of %d bytes: saw %v", size, seen)
		}
	}
}
