package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
)

// A Node is a member of the cluster. It keeps its addresses and data across restarts.
type Node struct {
	Name                                string
	EtcdAddr, ZooKeeperAddr, ConsulAddr string

	cluster *Cluster
	relay   *relay
	// joinFlags tell the node how to find its cluster.
	joinFlags []string
	// process is nil until the node is first started.
	process *process
}

type process struct {
	*os.Process
	// A process may only exit if it was killed, or cleanly after its member was removed.
	wasKilled, wasRemoved atomic.Bool
	exited                chan struct{}
}

// Start starts the node's process. If it then exits unexpectedly, the run fails.
func (n *Node) Start() error {
	logPath := filepath.Join(n.cluster.dir, n.Name+".log")
	logFile, err := os.OpenFile(logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer logFile.Close()
	if err := n.relay.listen(); err != nil {
		return err
	}
	cmd := n.cluster.command(context.Background(), append(n.flags(), n.joinFlags...)...)
	cmd.Stdout, cmd.Stderr = logFile, logFile
	if err := cmd.Start(); err != nil {
		return err
	}
	n.process = &process{Process: cmd.Process, exited: make(chan struct{})}
	go func(p *process) {
		defer close(p.exited)
		if err := cmd.Wait(); !p.wasKilled.Load() && (err != nil || !p.wasRemoved.Load()) {
			n.cluster.fail(fmt.Errorf("%s exited unexpectedly (%v); see %s", n.Name, cmd.ProcessState, logPath))
		}
	}(n.process)
	return nil
}

func (n *Node) flags() []string {
	return []string{
		"server", "--name", n.Name, "--data-dir", filepath.Join(n.cluster.dir, n.Name),
		"--protocol", n.cluster.protocol, "--open",
		"--listen-client-urls", "http://" + n.EtcdAddr,
		"--listen-zookeeper-urls", "tcp://" + n.ZooKeeperAddr,
		"--listen-consul-urls", "http://" + n.ConsulAddr,
		"--listen-peer-urls", "http://" + n.relay.target,
		"--initial-advertise-peer-urls", "http://" + n.relay.addr,
		// With the default sizes, a run would be too short for any node to write a checkpoint.
		"--checkpoint-bytes", "128KiB", "--segment-bytes", "128KiB",
	}
}

// Kill sends SIGKILL to all the nodes, and then waits for them to exit.
func Kill(nodes ...*Node) {
	for _, n := range nodes {
		n.relay.refuse()
		if n.process != nil {
			n.process.wasKilled.Store(true)
			n.process.Kill()
		}
	}
	for _, n := range nodes {
		if n.process != nil {
			<-n.process.exited
		}
	}
}

// Pause sends SIGSTOP to the node.
func (n *Node) Pause() error { return n.process.Signal(syscall.SIGSTOP) }

// Resume sends SIGCONT to the node.
func (n *Node) Resume() error { return n.process.Signal(syscall.SIGCONT) }

// Ports are taken from below the ephemeral range. Otherwise, an outgoing connection could take the
// port of a node while that node is down.
const firstPort, portCount = 15000, 15000

var nextPort = rand.IntN(portCount)

// freeAddrs sets each argument to a different unused loopback address.
func freeAddrs(addrs ...*string) error {
	for attempts := 0; len(addrs) > 0; attempts++ {
		nextPort = (nextPort + 1) % portCount
		listener, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", firstPort+nextPort))
		if err == nil {
			*addrs[0], addrs = listener.Addr().String(), addrs[1:]
			listener.Close()
		} else if attempts > portCount {
			return fmt.Errorf("find a free port: %w", err)
		}
	}
	return nil
}
