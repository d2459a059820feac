package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/metadata"

	"linearizability/cluster"
	"linearizability/model"
)

var etcdCalls = []string{"get", "range", "put", "delete", "delete-range", "cas", "txn"}

// noEffectCauses are the temporary errors that docs/reference/errors.md promises have no effect.
var noEffectCauses = []string{"declined", "no-leader", "too-many-requests"}

type etcdClient struct{ kv *clientv3.Client }

func connectEtcd(keyspace string) func(*cluster.Node) (client, error) {
	// By default, gRPC backs off for so long that a client could miss a restarted node entirely.
	reconnect := backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.5, MaxDelay: 250 * time.Millisecond}
	return func(node *cluster.Node) (client, error) {
		kv, err := clientv3.New(clientv3.Config{
			Endpoints: []string{node.EtcdAddr},
			Logger:    zap.NewNop(),
			// A write that was sent twice could be applied twice, so allow a single attempt. gRPC
			// still retries transparently, but only if the server has not accepted the stream.
			MaxUnaryRetries: 1,
			DialOptions: []grpc.DialOption{
				grpc.WithDisableRetry(),
				grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: time.Minute}),
				grpc.WithChainUnaryInterceptor(intercept(keyspace)),
			},
		})
		return etcdClient{kv}, err
	}
}

// AddFiller writes 128 keys to the sharded keyspace, so that copying it takes longer. Each batch
// number has its own keys, which are outside all histories.
func AddFiller(ctx context.Context, node *cluster.Node, batch int) error {
	c, err := connectEtcd(cluster.Sharded)(node)
	if err != nil {
		return err
	}
	defer c.close()
	var puts []clientv3.Op
	for key := range 128 {
		puts = append(puts, clientv3.OpPut(fmt.Sprintf("filler-%d/%d", batch, key), "filler"))
	}
	return cluster.Wait(ctx, "the filler is stored", func(ctx context.Context) error {
		_, err := c.(etcdClient).kv.Txn(ctx).Then(puts...).Commit()
		return err
	})
}

// intercept selects the keyspace, and marks the errors whose cause rules out any effect.
func intercept(keyspace string) grpc.UnaryClientInterceptor {
	return func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn,
		invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
		// Without a leader, a node rejects these calls, and holds the others until there is one.
		if rand.IntN(2) == 0 {
			ctx = clientv3.WithRequireLeader(ctx)
		}
		var trailer metadata.MD
		ctx = metadata.AppendToOutgoingContext(ctx, "trimaran-keyspace", keyspace)
		err := invoke(ctx, method, request, reply, conn, append(slices.Clip(options), grpc.Trailer(&trailer))...)
		if cause := trailer.Get("trimaran-cause"); err != nil && len(cause) == 1 && slices.Contains(noEffectCauses, cause[0]) {
			return fmt.Errorf("%w (%s): %v", errRejected, cause[0], err)
		}
		return err
	}
}

func (c etcdClient) close() { c.kv.Close() }

func (c etcdClient) readKey(group string, key int) call {
	return call{"get", model.Request{Then: steps(model.Get(key))}, func(ctx context.Context) (*model.Response, error) {
		r, err := c.kv.Get(ctx, keyName(group, key))
		if err != nil {
			return nil, err
		}
		return etcdResponse(r.Header.Revision, etcdEntry(r.Kvs...)), nil
	}}
}

func (c etcdClient) readGroup(group string) []call {
	return []call{{"range", model.Request{Then: getAll()}, func(ctx context.Context) (*model.Response, error) {
		r, err := c.kv.Get(ctx, group+"/", clientv3.WithPrefix())
		if err != nil {
			return nil, err
		}
		return etcdResponse(r.Header.Revision, etcdEntries(group, r.Kvs)...), nil
	}}}
}

func (c etcdClient) write(w write) call {
	tests := []model.Test{model.SameValue, model.SameVersion, model.SameRevision}
	unchanged := func(key int) model.Guard { return w.unchanged(key, tests[w.rng.IntN(len(tests))]) }
	switch n := w.rng.IntN(20); {
	case n < 5:
		return c.put(w.group, w.key, newValue())
	case n < 7:
		return c.delete(w.group, w.key)
	case n < 9:
		return c.deleteRange(w.group)
	case n < 14:
		return c.txn("cas", w.group, model.Request{
			If:   guards(unchanged(w.key)),
			Then: steps(model.Put(w.key, newValue())),
			Else: steps(model.Get(w.key)),
		})
	default:
		return c.txn("txn", w.group, model.Request{
			If:   guards(unchanged(w.key), unchanged(w.other)),
			Then: append(steps(model.Put(w.key, newValue()), model.Put(w.other, newValue())), getAll()...),
			Else: steps(model.Get(w.key), model.Delete(w.key), model.Put(w.other, newValue())),
		})
	}
}

func (c etcdClient) put(group string, key int, value string) call {
	request := model.Request{Then: steps(model.Get(key), model.Put(key, value))}
	return call{"put", request, func(ctx context.Context) (*model.Response, error) {
		r, err := c.kv.Put(ctx, keyName(group, key), value, clientv3.WithPrevKV())
		if err != nil {
			return nil, err
		}
		return etcdResponse(r.Header.Revision, etcdEntry(r.PrevKv)), nil
	}}
}

func (c etcdClient) delete(group string, key int) call {
	request := model.Request{Then: steps(model.Get(key), model.Delete(key))}
	return call{"delete", request, func(ctx context.Context) (*model.Response, error) {
		r, err := c.kv.Delete(ctx, keyName(group, key), clientv3.WithPrevKV())
		if err != nil {
			return nil, err
		}
		return etcdResponse(r.Header.Revision, etcdEntry(r.PrevKvs...)), nil
	}}
}

func (c etcdClient) deleteRange(group string) call {
	request := model.Request{Then: getAll()}
	for key := range model.Keys {
		request.Then = append(request.Then, model.Delete(key))
	}
	return call{"delete-range", request, func(ctx context.Context) (*model.Response, error) {
		r, err := c.kv.Delete(ctx, group+"/", clientv3.WithPrefix(), clientv3.WithPrevKV())
		if err != nil {
			return nil, err
		}
		return etcdResponse(r.Header.Revision, etcdEntries(group, r.PrevKvs)...), nil
	}}
}

func (c etcdClient) txn(name, group string, request model.Request) call {
	return call{name, request, func(ctx context.Context) (*model.Response, error) {
		r, err := c.kv.Txn(ctx).If(etcdCompares(group, request.If)...).
			Then(etcdOps(group, request.Then)...).Else(etcdOps(group, request.Else)...).Commit()
		if err != nil {
			return nil, err
		}
		response := &model.Response{Succeeded: r.Succeeded, Revision: r.Header.Revision}
		for _, result := range r.Responses {
			if read := result.GetResponseRange(); read != nil {
				response.Reads = append(response.Reads, etcdEntry(read.Kvs...))
			}
		}
		return response, nil
	}}
}

func etcdCompares(group string, guards []model.Guard) (compares []clientv3.Cmp) {
	for _, guard := range guards {
		switch key := keyName(group, guard.Key); guard.Test {
		case model.IsAbsent:
			compares = append(compares, clientv3.Compare(clientv3.CreateRevision(key), "=", 0))
		case model.SameValue:
			compares = append(compares, clientv3.Compare(clientv3.Value(key), "=", guard.Seen.Value))
		case model.SameVersion:
			compares = append(compares, clientv3.Compare(clientv3.Version(key), "=", guard.Seen.Version))
		case model.SameRevision:
			compares = append(compares, clientv3.Compare(clientv3.ModRevision(key), "=", guard.Seen.Revision))
		}
	}
	return compares
}

func etcdOps(group string, steps []model.Step) (ops []clientv3.Op) {
	for _, step := range steps {
		switch key := keyName(group, step.Key); step.Verb {
		case model.VerbGet:
			ops = append(ops, clientv3.OpGet(key))
		case model.VerbPut:
			ops = append(ops, clientv3.OpPut(key, step.Value))
		case model.VerbDelete:
			ops = append(ops, clientv3.OpDelete(key))
		}
	}
	return ops
}

func etcdResponse(revision int64, reads ...model.Entry) *model.Response {
	return &model.Response{Succeeded: true, Reads: reads, Revision: revision}
}

// etcdEntry converts the result for a single key, which is empty or nil if the key is absent.
func etcdEntry(kvs ...*mvccpb.KeyValue) model.Entry {
	if len(kvs) == 0 || kvs[0] == nil {
		return model.Entry{}
	}
	return model.Entry{Value: string(kvs[0].Value), Version: kvs[0].Version, Revision: kvs[0].ModRevision}
}

func etcdEntries(group string, kvs []*mvccpb.KeyValue) []model.Entry {
	found := map[string]model.Entry{}
	for _, kv := range kvs {
		found[string(kv.Key)] = etcdEntry(kv)
	}
	return inKeyOrder(group, found)
}
