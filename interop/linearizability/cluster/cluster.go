// Package cluster runs Trimaran nodes as child processes on the loopback interface, and injects
// faults into them. It requires Linux. A Cluster is not safe for concurrent use.
package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Sharded is the name of the sharded etcd keyspace.
const Sharded = "sharded"

// waitTimeout bounds every wait. It is only meant to turn a hang into a failure, so it is far longer
// than any step takes on a busy machine.
const waitTimeout = 2 * time.Minute

// A Cluster is a set of nodes and the network between them.
type Cluster struct {
	// Nodes holds the current members.
	Nodes []*Node

	binary, protocol, dir string
	network               *network
	created               int
	fail                  func(error)
}

// New returns a cluster without nodes, which calls fail if a node crashes. The caller must close it.
func New(binary, protocol, dir string, fail func(error)) *Cluster {
	return &Cluster{binary: binary, protocol: protocol, dir: dir, network: newNetwork(), fail: fail}
}

// Close kills all nodes.
func (c *Cluster) Close() {
	Kill(c.Nodes...)
	c.network.set(nil)
}

// Bootstrap starts the initial members, and creates the sharded keyspace.
func (c *Cluster) Bootstrap(ctx context.Context, size, shards int) error {
	var peers []string
	for range size {
		node, err := c.newNode()
		if err != nil {
			return err
		}
		peers = append(peers, node.Name+"=http://"+node.relay.addr)
	}
	for _, node := range c.Nodes {
		node.joinFlags = []string{"--initial-cluster", strings.Join(peers, ",")}
		if err := node.Start(); err != nil {
			return err
		}
	}
	if _, err := c.WaitUntilHealthy(ctx); err != nil {
		return err
	}
	return c.run(ctx, "keyspace", "create", Sharded, "--shards", fmt.Sprint(shards), "--partition", "/")
}

func (c *Cluster) newNode() (*Node, error) {
	c.created++
	n := &Node{Name: fmt.Sprintf("n%d", c.created), cluster: c, relay: &relay{network: c.network}}
	c.Nodes = append(c.Nodes, n)
	return n, freeAddrs(&n.EtcdAddr, &n.ZooKeeperAddr, &n.ConsulAddr, &n.relay.addr, &n.relay.target)
}

// Join starts a new node, which adds itself to the cluster in the background.
func (c *Cluster) Join() (*Node, error) {
	flags := []string{"--join", c.endpoints()}
	node, err := c.newNode()
	if err != nil {
		return nil, err
	}
	node.joinFlags = flags
	return node, node.Start()
}

// Remove removes a running member, and waits for its process to exit.
func (c *Cluster) Remove(ctx context.Context, node *Node) error {
	node.process.wasRemoved.Store(true)
	err := Wait(ctx, node.Name+" has been removed", func(ctx context.Context) error {
		select {
		case <-node.process.exited:
			return nil
		default:
			// The command is repeated because an election can interrupt it.
			return errors.Join(errors.New("it is still running"), c.run(ctx, "member", "remove", node.Name))
		}
	})
	Kill(node)
	c.Nodes = slices.DeleteFunc(c.Nodes, func(n *Node) bool { return n == node })
	return err
}

// Reshard changes the shard count online. It returns once the command has printed its plan, which it
// does just before the copy begins. The channel receives the command's result.
func (c *Cluster) Reshard(ctx context.Context, shards int) <-chan error {
	result, output := make(chan error, 1), newOutput()
	args := c.withClientFlags("keyspace", "set", Sharded, "--shards", fmt.Sprint(shards))
	go func() {
		defer output.markStarted()
		result <- c.runWithOutput(ctx, output, args)
	}()
	<-output.started
	return result
}

// Isolate cuts a node off from all other nodes. Its clients can still reach it.
func (c *Cluster) Isolate(node *Node, reset bool) {
	if reset {
		node.relay.refuse()
	}
	c.network.set(isolating(node.relay.id, reset))
}

// CutLink separates two nodes, while both can still reach all others.
func (c *Cluster) CutLink(one, other *Node) {
	x, y := one.relay.id, other.relay.id
	c.network.set(&partition{separates: func(a, b uint64) bool { return (a == x && b == y) || (a == y && b == x) }})
}

// Heal ends the current partition.
func (c *Cluster) Heal() (err error) {
	c.network.set(nil)
	for _, node := range c.Nodes {
		err = errors.Join(err, node.relay.listen())
	}
	return err
}

func (c *Cluster) endpoints() string {
	var addrs []string
	for _, node := range c.Nodes {
		addrs = append(addrs, node.EtcdAddr)
	}
	return strings.Join(addrs, ",")
}

// Wait polls until check returns nil. If that takes too long, it returns the last error.
func Wait(ctx context.Context, condition string, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	for {
		err := check(ctx)
		if err == nil {
			return nil
		}
		if cause := Sleep(ctx, 100*time.Millisecond); cause != nil {
			return fmt.Errorf("waiting until %s: %w (last status: %v)", condition, cause, err)
		}
	}
}

// Sleep waits for the duration, or returns an error if the context ends first.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return context.Cause(ctx)
}
