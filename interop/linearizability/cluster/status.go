package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"
)

// Status is the part of the dashboard's cluster view that the check needs. See
// docs/reference/dashboard-api.md.
type Status struct {
	AtMillis int64 `json:"at_ms"`
	Health   struct{ State, Sentence string }
	Nodes    []struct{ Name, ID, Role string }
	Rebuild  struct {
		IsRunning bool `json:"is_running"`
		// Copied is the progress of the copy, from 0 to 1. It is nil in the other stages.
		Copied *float64
	}
	Keyspaces []Keyspace
}

// A Keyspace is the status of one keyspace.
type Keyspace struct {
	Name, Protocol string
	Moving         int
	// The leader of a shard is an index into Status.Nodes.
	Shards []struct{ Leader *int }
}

// Keyspace returns the status of a keyspace, which has no shards if it does not exist.
func (s *Status) Keyspace(name string) Keyspace {
	if i := slices.IndexFunc(s.Keyspaces, func(k Keyspace) bool { return k.Name == name }); i >= 0 {
		return s.Keyspaces[i]
	}
	return Keyspace{}
}

// Leaders returns the leader of each shard of a keyspace, according to a healthy status.
func (c *Cluster) Leaders(s *Status, keyspace string) (leaders []*Node) {
	for _, shard := range s.Keyspace(keyspace).Shards {
		leaders = append(leaders, c.node(s.Nodes[*shard.Leader].Name))
	}
	return leaders
}

func (c *Cluster) node(name string) *Node {
	if i := slices.IndexFunc(c.Nodes, func(n *Node) bool { return n.Name == name }); i >= 0 {
		return c.Nodes[i]
	}
	return nil
}

// WaitUntilHealthy waits until all nodes are voters, all shards have leaders, and no data is being
// moved. It then returns an error if any keyspace uses a protocol other than the one under test.
func (c *Cluster) WaitUntilHealthy(ctx context.Context) (status *Status, err error) {
	start := time.Now()
	err = Wait(ctx, "the cluster is healthy", func(ctx context.Context) (err error) {
		if status, err = c.statusSince(ctx, start); err != nil {
			return err
		}
		return c.checkHealth(status)
	})
	if err != nil {
		return nil, err
	}
	for _, k := range status.Keyspaces {
		if k.Protocol != c.protocol {
			return nil, fmt.Errorf("keyspace %s uses %q instead of %s", k.Name, k.Protocol, c.protocol)
		}
	}
	return status, c.learnIDs(status)
}

// IsCopying returns true if a resharding was still copying data at some time during this call.
func (c *Cluster) IsCopying(ctx context.Context) (bool, error) {
	start := time.Now()
	var status *Status
	err := Wait(ctx, "the status is current", func(ctx context.Context) (err error) {
		status, err = c.statusSince(ctx, start)
		return err
	})
	if err != nil {
		return false, err
	}
	copied := status.Rebuild.Copied
	return status.Rebuild.IsRunning && copied != nil && *copied < 1, nil
}

// statusSince returns the status, or an error if it was cached before the given time.
func (c *Cluster) statusSince(ctx context.Context, since time.Time) (*Status, error) {
	status, err := c.Nodes[0].status(ctx)
	if err == nil && status.AtMillis < since.UnixMilli() {
		return nil, fmt.Errorf("the node returned a cached status")
	}
	return status, err
}

func (c *Cluster) checkHealth(s *Status) error {
	if s.Health.State != "healthy" || s.Rebuild.IsRunning || len(s.Nodes) != len(c.Nodes) {
		return fmt.Errorf("%s (%d members, resharding: %t)", s.Health.Sentence, len(s.Nodes), s.Rebuild.IsRunning)
	}
	for _, n := range s.Nodes {
		if n.Role != "voter" || c.node(n.Name) == nil {
			return fmt.Errorf("member %q is a %s", n.Name, n.Role)
		}
	}
	for _, k := range s.Keyspaces {
		for _, shard := range k.Shards {
			if shard.Leader == nil || k.Moving > 0 {
				return fmt.Errorf("a shard of %s is moving or has no leader", k.Name)
			}
		}
	}
	return nil
}

// learnIDs tells the network which member is behind each relay.
func (c *Cluster) learnIDs(s *Status) error {
	for _, n := range s.Nodes {
		id, err := strconv.ParseUint(n.ID, 16, 64)
		if err != nil {
			return err
		}
		c.network.locked(func() { c.node(n.Name).relay.id = id })
	}
	return nil
}

var statusClient = &http.Client{Timeout: 10 * time.Second}

func (n *Node) status(ctx context.Context) (*Status, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.EtcdAddr+"/ui/api/cluster", nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("trimaran-dashboard", "1")
	response, err := statusClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s responded with %s", n.Name, response.Status)
	}
	var status Status
	return &status, json.NewDecoder(response.Body).Decode(&status)
}
