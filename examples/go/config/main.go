// Config keeps a local copy of the keys under config/, and prints it after every change.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"maps"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"trimaran/examples/cluster"
)

const prefix = "config/"

func main() {
	client, err := cluster.Connect()
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(run(context.Background(), client))
}

// ANCHOR: config

// config is a copy of the keys as of one revision.
type config struct {
	values   map[string]string
	revision int64
}

func run(ctx context.Context, client *clientv3.Client) error {
	var c config
	if err := c.load(ctx, client); err != nil {
		return err
	}
	for {
		err := c.follow(ctx, client)
		if errors.Is(err, rpctypes.ErrCompacted) {
			fmt.Println("history was compacted; reloading")
			err = c.load(ctx, client)
		}
		if err != nil && !cluster.IsTransient(err) {
			return err
		}
		// Keep using the last known values during an outage.
		time.Sleep(500 * time.Millisecond)
	}
}

func (c *config) load(ctx context.Context, client *clientv3.Client) error {
	response, err := cluster.Retry(ctx, func(ctx context.Context) (*clientv3.GetResponse, error) {
		return client.Get(ctx, prefix, clientv3.WithPrefix())
	})
	if err != nil {
		return err
	}
	// Start from an empty map, so that keys that were deleted in the meantime disappear.
	*c = config{values: map[string]string{}, revision: response.Header.Revision}
	for _, kv := range response.Kvs {
		c.values[string(kv.Key)] = string(kv.Value)
	}
	c.print()
	return nil
}

// follow applies the changes after c.revision until the watch fails. If only the connection
// breaks, clientv3 resumes the watch on another member.
func (c *config) follow(ctx context.Context, client *clientv3.Client) error {
	// WithRequireLeader ends the watch if its member is partitioned from the others.
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	defer cancel()
	for response := range client.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(c.revision+1)) {
		if err := response.Err(); err != nil {
			return err
		}
		for _, event := range response.Events {
			if event.Type == clientv3.EventTypeDelete {
				delete(c.values, string(event.Kv.Key))
			} else {
				c.values[string(event.Kv.Key)] = string(event.Kv.Value)
			}
			c.revision = event.Kv.ModRevision
			c.print()
		}
	}
	return ctx.Err()
}

// ANCHOR_END: config

func (c *config) print() {
	line := fmt.Sprintf("revision %d:", c.revision)
	for _, key := range slices.Sorted(maps.Keys(c.values)) {
		line += fmt.Sprintf(" %s=%s", key, c.values[key])
	}
	fmt.Println(line)
}
