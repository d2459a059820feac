package interop

import (
	"fmt"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding/gzip"
)

// The server must accept any :authority header. For example, client version 3.5.0 sends "#initially=[…]".
func TestAnyAuthorityHeaderIsAccepted(t *testing.T) {
	c, ctx := up(t, "1"), soon(t)
	endpoint := c.endpoints[0]
	for name, client := range map[string]*clientv3.Client{
		"plain":     c.client(c.endpoints),
		"url":       c.client([]string{"http://" + endpoint}),
		"slash":     c.client([]string{"http://" + endpoint + "/"}),
		"addresses": c.client(c.endpoints, grpc.WithAuthority(endpoint+","+endpoint)),
		"gzip": c.client(c.endpoints,
			grpc.WithDefaultCallOptions(grpc.UseCompressor(gzip.Name))),
	} {
		_, err := client.Put(ctx, name, strings.Repeat(name, 100))
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	_, err := c.client(c.endpoints).AuthEnable(ctx)
	if err == nil || !strings.Contains(err.Error(), "root user does not exist") {
		t.Errorf("expected AuthEnable to be rejected, got: %v", err)
	}
}

// The client closes a watch if it receives a "no leader" error, so a failover must not produce one.
func TestRequireLeaderWatchSurvivesFailover(t *testing.T) {
	c, ctx := up(t, "3"), soon(t)
	client := c.client(c.endpoints)
	var watches []clientv3.WatchChan
	for n := 0; n < 20; n++ {
		// Use a separate stream for each watch.
		own := clientv3.WithRequireLeader(metadataOf(ctx, n))
		watches = append(watches, client.Watch(own, "k"))
	}
	for round := 0; round < 6; round++ {
		leader := c.leader()
		c.dev("kill", leader)
		value := fmt.Sprint(round)
		for {
			if _, err := client.Put(ctx, "k", value); err == nil {
				break
			}
			must(t, ctx.Err())
		}
		for n, watch := range watches {
			for seen := ""; seen != value; {
				events, open := <-watch
				if !open || events.Err() != nil {
					t.Fatalf("round %d: watch %d ended: %v", round, n, events.Err())
				}
				for _, event := range events.Events {
					seen = string(event.Kv.Value)
				}
			}
		}
		c.dev("start", leader)
	}
}
