package interop

import (
	"fmt"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// Requests on the same connection must start in the order in which they were sent.
func TestWatchSeesPutSentAfterIt(t *testing.T) {
	c, ctx := up(t, "1"), soon(t)
	conn, err := grpc.Dial(c.endpoints[0], grpc.WithInsecure(), grpc.WithBlock())
	must(t, err)
	defer conn.Close()
	missed := 0
	for n := 0; n < 300; n++ {
		key := []byte(fmt.Sprint(n))
		watch, err := etcdserverpb.NewWatchClient(conn).Watch(ctx)
		must(t, err)
		create := &etcdserverpb.WatchCreateRequest{Key: key}
		must(t, watch.Send(&etcdserverpb.WatchRequest{
			RequestUnion: &etcdserverpb.WatchRequest_CreateRequest{CreateRequest: create},
		}))
		put, err := etcdserverpb.NewKVClient(conn).Put(ctx, &etcdserverpb.PutRequest{Key: key})
		must(t, err)
		created, err := watch.Recv()
		must(t, err)
		if created.Header.Revision >= put.Header.Revision {
			missed++
		}
	}
	if missed > 0 {
		t.Fatalf("%d of 300 watches missed a put that was sent right after they were created", missed)
	}
}
