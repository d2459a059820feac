package interop

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// tenants is the number of key prefixes. It is large enough that no member hosts the shards for all of them.
const tenants = 6

// Each shard is hosted on three of the nine members. Two members are standbys, which neither vote nor host `default`.
func TestEveryMemberServesEveryCall(t *testing.T) {
	c := up(t, "3")
	for joined := 0; joined < 6; joined++ {
		c.dev("join")
	}
	endpoints := c.endpoints
	if os.Getenv("INTEROP_PROXY") == "" {
		endpoints = c.members()
	}
	c.run("--endpoints", endpoints[0], "--command-timeout", "60s",
		"keyspace", "create", "orders", "--shards", "12", "--partition", "/")
	for n, endpoint := range endpoints {
		for _, keyspace := range []string{"orders", "default"} {
			t.Run(fmt.Sprintf("member %d, %s", n+1, keyspace), func(t *testing.T) {
				client := c.client([]string{endpoint}, inKeyspace(keyspace)...)
				var prefixes []string
				for tenant := 0; tenant < tenants; tenant++ {
					prefixes = append(prefixes, fmt.Sprintf("t%d-%d/", n, tenant))
				}
				watchesAndLease(t, client, prefixes)
				for _, prefix := range prefixes {
					lock(t, client, prefix+"lock")
					election(t, client, prefix+"election")
				}
				creationsInOrder(t, client)
			})
		}
		if os.Getenv("INTEROP_PROXY") == "" {
			maintenance(t, c.client([]string{endpoint}), endpoint)
		}
	}
}

// watchesAndLease checks watches that share one stream, and a lease that has a key in every shard.
func watchesAndLease(t *testing.T, client *clientv3.Client, prefixes []string) {
	ctx := soon(t)
	lease, err := client.Grant(ctx, 60)
	must(t, err)
	var watches []clientv3.WatchChan
	for _, prefix := range prefixes {
		watches = append(watches, client.Watch(ctx, prefix+"k", clientv3.WithPrefix(), clientv3.WithPrevKV()))
		_, err = client.Put(ctx, prefix+"k", "v", clientv3.WithLease(lease.ID))
		must(t, err)
	}
	if rejected := <-client.Watch(ctx, "b", clientv3.WithRange("a")); rejected.Err() == nil {
		t.Fatal("a watch on an empty range was not rejected")
	}
	_, err = client.KeepAliveOnce(ctx, lease.ID)
	must(t, err)
	left, err := client.TimeToLive(ctx, lease.ID, clientv3.WithAttachedKeys())
	must(t, err)
	if len(left.Keys) != len(prefixes) {
		t.Fatalf("unexpected lease keys: %q", left.Keys)
	}
	_, err = client.Revoke(ctx, lease.ID)
	must(t, err)
	for _, watch := range watches {
		var events []*clientv3.Event
		for len(events) < 2 {
			response, open := <-watch
			if !open || response.Err() != nil {
				t.Fatalf("the watch ended: %v", response.Err())
			}
			events = append(events, response.Events...)
		}
		if !events[0].IsCreate() || events[1].Type != clientv3.EventTypeDelete || events[1].PrevKv == nil {
			t.Fatalf("unexpected events: %v", events)
		}
	}
}

func session(t *testing.T, client *clientv3.Client) *concurrency.Session {
	session, err := concurrency.NewSession(client)
	must(t, err)
	t.Cleanup(func() { session.Close() })
	return session
}

// queued waits until the queue of a lock or election contains count keys.
func queued(t *testing.T, ctx context.Context, client *clientv3.Client, name string, count int64) {
	for {
		found, err := client.Get(ctx, name+"/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		must(t, err)
		if found.Count == count {
			return
		}
	}
}

func lock(t *testing.T, client *clientv3.Client, name string) {
	ctx, locked := soon(t), make(chan error, 1)
	first := concurrency.NewMutex(session(t, client), name)
	second := concurrency.NewMutex(session(t, client), name)
	must(t, first.Lock(ctx))
	go func() { locked <- second.Lock(ctx) }()
	queued(t, ctx, client, name, 2)
	if len(locked) > 0 {
		t.Fatalf("the second client did not block: %v", <-locked)
	}
	must(t, first.Unlock(ctx))
	must(t, <-locked)
}

func election(t *testing.T, client *clientv3.Client, name string) {
	ctx, elected := soon(t), make(chan error, 1)
	first := concurrency.NewElection(session(t, client), name)
	second := concurrency.NewElection(session(t, client), name)
	must(t, first.Campaign(ctx, "first"))
	leaders := first.Observe(ctx)
	leads := func(wanted string) {
		if leader := <-leaders; len(leader.Kvs) != 1 || string(leader.Kvs[0].Value) != wanted {
			t.Fatalf("the leader is %v, expected %s", leader.Kvs, wanted)
		}
	}
	leads("first")
	go func() { elected <- second.Campaign(ctx, "second") }()
	queued(t, ctx, client, name, 2)
	must(t, first.Resign(ctx))
	must(t, <-elected)
	leads("second")
}

// Clients match create responses to their requests by order. The order must therefore be preserved, even though local
// watches open faster than relayed ones.
func creationsInOrder(t *testing.T, client *clientv3.Client) {
	stream, err := etcdserverpb.NewWatchClient(client.ActiveConnection()).Watch(soon(t))
	must(t, err)
	for n := 0; n < 50; n++ {
		create := &etcdserverpb.WatchCreateRequest{Key: []byte(fmt.Sprint("k", n))}
		must(t, stream.Send(&etcdserverpb.WatchRequest{
			RequestUnion: &etcdserverpb.WatchRequest_CreateRequest{CreateRequest: create},
		}))
	}
	for n := int64(0); n < 50; n++ {
		created, err := stream.Recv()
		must(t, err)
		if !created.Created || created.WatchId != n {
			t.Fatalf("unexpected response to create request %d: %v", n, created)
		}
	}
}

// The hash and snapshot must reflect the current state of `default`, even if the member does not host it.
func maintenance(t *testing.T, client *clientv3.Client, endpoint string) {
	ctx := soon(t)
	put, err := client.Put(ctx, "saved", "through "+endpoint)
	must(t, err)
	hash, err := client.HashKV(ctx, endpoint, put.Header.Revision)
	must(t, err)
	if hash.Header.Revision < put.Header.Revision {
		t.Fatalf("%s hashed outdated revision %d", endpoint, hash.Header.Revision)
	}
	snapshot, err := client.Snapshot(ctx)
	must(t, err)
	saved, err := io.ReadAll(snapshot)
	must(t, err)
	if !strings.Contains(string(saved), "through "+endpoint) {
		t.Fatalf("the snapshot from %s is missing the last put", endpoint)
	}
	_, err = client.Status(ctx, endpoint)
	must(t, err)
	_, err = client.AlarmList(ctx)
	must(t, err)
	_, err = client.Defragment(ctx, endpoint)
	must(t, err)
}
