package interop

import (
	"context"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

var reshapes = []string{
	"--shards=8", "--protocol=zab", "--shards=2", "--protocol=paxos", "--shards=1",
	"--protocol=raft", "--shards=5", "--protocol=zab", "--shards=3", "--protocol=paxos",
}

// Without failures, a client must not notice the changes at all.
func TestClientDoesNotNoticeResharding(t *testing.T) {
	r := startResharding(t, "3")
	for _, change := range reshapes {
		if out := r.run(r.set(change)...); !strings.Contains(out, "writes were paused for") {
			t.Fatalf("the rebuild was not online: %s", out)
		}
		r.awaitWrite()
	}
	if failed := r.finish(); failed > 0 {
		t.Fatalf("%d writes failed", failed)
	}
}

// Each change loses its coordinator or a shard leader, at a different stage. The watch and the lock use n1, which is never
// killed during a change, because a watch that reconnects after a switch is compacted.
func TestReshardingSurvivesKills(t *testing.T) {
	r := startResharding(t, "5")
	stages := []string{"orders+new", "writes continue; copied", "catching up"}
	kills := map[string]int{}
	for attempt, done := 0, 0; done < len(reshapes); attempt++ {
		must(t, r.ctx.Err())
		role, victim := "coordinator", r.coordinator()
		if done%2 == 1 {
			role, victim = "shard leader", r.shardLeader()
		}
		if victim == "n1" {
			r.dev("restart", victim)
			r.awaitWrite()
			continue
		}
		set := exec.Command(os.Getenv("TRIMARAN"), r.set(reshapes[done])...)
		var out strings.Builder
		set.Stdout, set.Stderr = &out, &out
		must(t, set.Start())
		ended := make(chan error, 1)
		go func() { ended <- set.Wait() }()
		for len(ended) == 0 && !strings.Contains(r.query("keyspace", "list"), stages[attempt%len(stages)]) {
		}
		if len(ended) == 0 {
			kills[role]++
		}
		r.dev("kill", victim)
		// A kill during the pause may make the rebuild exceed its budget, in which case the change is repeated.
		if err := <-ended; err == nil {
			done++
		} else if !strings.Contains(out.String(), "still has its old shards") {
			t.Fatalf("%s: %v\n%s", reshapes[done], err, out.String())
		}
		r.dev("start", victim)
		r.awaitWrite()
	}
	t.Logf("kills during a change: %v", kills)
	if kills["coordinator"] == 0 || kills["shard leader"] == 0 {
		t.Error("too many changes ended before their kill")
	}
	r.finish()
}

// coordinator returns the most recent leader of the metadata group.
func (r *resharding) coordinator() string {
	leaders := regexp.MustCompile(`(n\d) leads the metadata group`).FindAllStringSubmatch(r.query("events"), -1)
	if len(leaders) == 0 {
		r.t.Fatal("the events name no leader of the metadata group")
	}
	return leaders[len(leaders)-1][1]
}

// shardLeader returns the leader of one of the keyspace's shards. It only returns n1 if there is no other.
func (r *resharding) shardLeader() string {
	for _, line := range strings.Split(strings.TrimSpace(r.query("shard", "list", "orders")), "\n")[1:] {
		if words := strings.Fields(line); len(words) > 3 && strings.HasPrefix(words[3], "n") && words[3] != "n1" {
			return words[3]
		}
	}
	return "n1"
}

func (r *resharding) query(words ...string) string {
	return r.run(append([]string{"--endpoints", r.members()[0]}, words...)...)
}

// resharding is a keyspace with one client that increments a counter, watches it and holds a lock.
type resharding struct {
	*cluster
	ctx     context.Context
	etcd    *clientv3.Client
	lock    *concurrency.Mutex
	events  clientv3.WatchChan
	stop    chan struct{}
	stopped chan struct{}
	// The counter's version after the last acknowledged write, and the number of writes that failed.
	version, failed int64
}

func startResharding(t *testing.T, nodes string) *resharding {
	c := up(t, nodes)
	ctx, cancel := context.WithTimeout(context.Background(), 5*testTimeout)
	t.Cleanup(cancel)
	// A proxy's watches may use any node, so it only gets the first one.
	if os.Getenv("INTEROP_PROXY") != "" {
		c.endpoints = c.members()[:1]
		c.endpoints = []string{c.proxy()}
	}
	first := c.members()[0]
	c.run("--endpoints", first, "keyspace", "create", "orders", "--shards", "2", "--partition", "/:1")
	c.run("--endpoints", first, "--keyspace=orders", "bench", "get", "--keys=5000", "--seconds=1")
	r := &resharding{cluster: c, ctx: ctx, stop: make(chan struct{}), stopped: make(chan struct{})}
	r.etcd = c.client(c.endpoints[:1], inKeyspace("orders")...)
	session, err := concurrency.NewSession(r.etcd, concurrency.WithTTL(30))
	must(t, err)
	r.lock = concurrency.NewMutex(session, "lock/orders")
	must(t, r.lock.Lock(ctx))
	r.events = r.etcd.Watch(ctx, "counter/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	<-r.events
	go r.write()
	return r
}

func (r *resharding) set(change string) []string {
	return []string{"--endpoints", r.members()[0], "keyspace", "set", "orders", "--yes", change}
}

// write increments the counter until it is stopped. The comparison makes it safe to retry a write that failed.
func (r *resharding) write() {
	defer close(r.stopped)
	for isRetry := false; ; {
		select {
		case <-r.stop:
			if !isRetry {
				return
			}
		case <-r.ctx.Done():
			return
		case <-time.After(time.Millisecond):
		}
		isNext := clientv3.Compare(clientv3.Version("counter/a"), "=", atomic.LoadInt64(&r.version))
		done, err := r.etcd.Txn(r.ctx).If(isNext).Then(clientv3.OpPut("counter/a", "")).Commit()
		if err != nil {
			r.t.Logf("a write failed: %v", err)
			atomic.AddInt64(&r.failed, 1)
		} else if done.Succeeded || isRetry {
			atomic.AddInt64(&r.version, 1)
		} else {
			r.t.Error("the counter has an unexpected version, so a write was lost or applied twice")
			return
		}
		isRetry = err != nil
	}
}

// awaitWrite waits until a write that started after this call has been acknowledged.
func (r *resharding) awaitWrite() {
	for target := atomic.LoadInt64(&r.version) + 2; atomic.LoadInt64(&r.version) < target; {
		select {
		case <-r.stopped:
			r.t.Fatal("the writer has stopped")
		case <-time.After(time.Millisecond):
		}
	}
}

// finish stops the writer, checks the watch and the lock, and returns the number of writes that failed.
func (r *resharding) finish() int64 {
	close(r.stop)
	<-r.stopped
	for seen := int64(0); seen < r.version; {
		batch, isOpen := <-r.events
		if !isOpen || batch.Err() != nil {
			r.t.Fatalf("the watch ended after %d of %d events: %v", seen, r.version, batch.Err())
		}
		for _, event := range batch.Events {
			if seen++; event.Kv.Version != seen {
				r.t.Fatalf("the watch received version %d instead of %d", event.Kv.Version, seen)
			}
		}
	}
	held, err := r.etcd.Txn(r.ctx).If(r.lock.IsOwner()).Commit()
	must(r.t, err)
	if !held.Succeeded {
		r.t.Fatal("the lock was lost")
	}
	r.t.Logf("%d writes", r.version)
	return r.failed
}
