package interop

import (
	"os"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// The shards guide must contain the same code that is tested here.
func TestGuideMatchesKeyspaceExample(t *testing.T) {
	code, err := os.ReadFile("keyspace.go")
	must(t, err)
	guide, err := os.ReadFile("../../docs/operate/shards.md")
	must(t, err)
	_, shown, _ := strings.Cut(string(code), "\n// inKeyspace")
	if !strings.Contains(string(guide), strings.TrimSpace("// inKeyspace"+shown)) {
		t.Fatal("docs/operate/shards.md does not show interop/go/keyspace.go")
	}
}

// The client opens its lease keep-alive stream in the background, without the metadata from the caller's context.
func TestLeaseIsKeptAliveInItsKeyspace(t *testing.T) {
	c, ctx := up(t, "3"), soon(t)
	c.run("--endpoints", c.endpoints[0], "keyspace", "create", "orders", "--shards", "4")
	client := c.client(c.endpoints, inKeyspace("orders")...)
	lease, err := client.Grant(ctx, 1)
	must(t, err)
	_, err = client.Put(ctx, "k", "v", clientv3.WithLease(lease.ID))
	must(t, err)
	renewals, err := client.KeepAlive(ctx, lease.ID)
	must(t, err)
	// The client renews a lease three times per TTL.
	for renewed := 0; renewed < 9; renewed++ {
		if _, alive := <-renewals; !alive {
			t.Fatal("the lease expired")
		}
	}
	found, err := client.Get(ctx, "k")
	must(t, err)
	if len(found.Kvs) != 1 {
		t.Fatal("the key was deleted even though its lease was kept alive")
	}
	_, err = c.client(c.endpoints).KeepAliveOnce(ctx, lease.ID)
	if err == nil || !strings.Contains(err.Error(), "orders") {
		t.Fatalf("expected an error for a lease in another keyspace, got: %v", err)
	}
}
