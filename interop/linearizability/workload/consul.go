package workload

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"syscall"

	"github.com/hashicorp/consul/api"

	"linearizability/cluster"
	"linearizability/model"
)

var consulCalls = []string{"get", "list", "put", "cas", "delete-cas", "txn"}

type consulClient struct {
	api       *api.Client
	transport *http.Transport
}

// connectConsul returns a client that sends each write at most once. The Consul client has no
// retries, and net/http only repeats a PUT or DELETE if it has not sent any of it.
func connectConsul(node *cluster.Node) (client, error) {
	transport := &http.Transport{}
	config := &api.Config{Address: node.ConsulAddr, Scheme: "http", HttpClient: &http.Client{Transport: classifier{transport}}}
	c, err := api.NewClient(config)
	return consulClient{c, transport}, err
}

// A classifier marks the errors that rule out any effect. It has to be part of the transport,
// because the Consul client discards the headers of an error response.
type classifier struct{ next http.RoundTripper }

func (c classifier) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := c.next.RoundTrip(request)
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return nil, fmt.Errorf("%w: %v", errRejected, err)
	case err == nil && response.Header.Get("X-Consul-Reason") == "unavailable":
		response.Body.Close()
		return nil, fmt.Errorf("%w (unavailable): %s", errRejected, response.Status)
	}
	return response, err
}

func (c consulClient) close() { c.transport.CloseIdleConnections() }

func consistent(ctx context.Context) *api.QueryOptions {
	return (&api.QueryOptions{RequireConsistent: true}).WithContext(ctx)
}

func (c consulClient) readKey(group string, key int) call {
	return call{"get", model.Request{Then: steps(model.Get(key))}, func(ctx context.Context) (*model.Response, error) {
		pair, _, err := c.api.KV().Get(keyName(group, key), consistent(ctx))
		return &model.Response{Succeeded: true, Reads: []model.Entry{consulEntry(pair)}}, err
	}}
}

func (c consulClient) readGroup(group string) []call {
	return []call{{"list", model.Request{Then: getAll()}, func(ctx context.Context) (*model.Response, error) {
		pairs, _, err := c.api.KV().List(group+"/", consistent(ctx))
		found := map[string]model.Entry{}
		for _, pair := range pairs {
			found[pair.Key] = consulEntry(pair)
		}
		return &model.Response{Succeeded: true, Reads: inKeyOrder(group, found)}, err
	}}}
}

func (c consulClient) write(w write) call {
	guard := w.unchanged(w.key, model.SameRevision)
	switch n := w.rng.IntN(10); {
	case n < 2:
		return c.put(w.group, w.key, newValue())
	case n < 4:
		return c.txn(w.group, guard, w.unchanged(w.other, model.SameRevision))
	case n < 8 || guard.Test == model.IsAbsent:
		return c.cas(w.group, guard, newValue())
	default:
		return c.deleteCAS(w.group, w.unchanged(w.key, model.SameRevisionOrAbsent))
	}
}

func (c consulClient) put(group string, key int, value string) call {
	return call{"put", model.Request{Then: steps(model.Put(key, value))}, func(ctx context.Context) (*model.Response, error) {
		pair := &api.KVPair{Key: keyName(group, key), Value: []byte(value)}
		_, err := c.api.KV().Put(pair, new(api.WriteOptions).WithContext(ctx))
		return &model.Response{Succeeded: true}, err
	}}
}

// cas sends the index 0 for a key that was absent, which Consul takes to mean "create only".
func (c consulClient) cas(group string, guard model.Guard, value string) call {
	request := model.Request{If: guards(guard), Then: steps(model.Put(guard.Key, value))}
	return call{"cas", request, func(ctx context.Context) (*model.Response, error) {
		pair := &api.KVPair{Key: keyName(group, guard.Key), Value: []byte(value), ModifyIndex: uint64(guard.Seen.Revision)}
		ok, _, err := c.api.KV().CAS(pair, new(api.WriteOptions).WithContext(ctx))
		return &model.Response{Succeeded: ok}, err
	}}
}

func (c consulClient) deleteCAS(group string, guard model.Guard) call {
	request := model.Request{If: guards(guard), Then: steps(model.Delete(guard.Key))}
	return call{"delete-cas", request, func(ctx context.Context) (*model.Response, error) {
		pair := &api.KVPair{Key: keyName(group, guard.Key), ModifyIndex: uint64(guard.Seen.Revision)}
		ok, _, err := c.api.KV().DeleteCAS(pair, new(api.WriteOptions).WithContext(ctx))
		return &model.Response{Succeeded: ok}, err
	}}
}

// txn runs a check-and-set on several keys. If a later one fails, the earlier ones must be undone.
func (c consulClient) txn(group string, guards ...model.Guard) call {
	request := model.Request{If: guards}
	var ops api.TxnOps
	for _, guard := range guards {
		value := newValue()
		request.Then = append(request.Then, model.Put(guard.Key, value))
		ops = append(ops, &api.TxnOp{KV: &api.KVTxnOp{
			Verb: api.KVCAS, Key: keyName(group, guard.Key), Value: []byte(value), Index: uint64(guard.Seen.Revision),
		}})
	}
	return call{"txn", request, func(ctx context.Context) (*model.Response, error) {
		ok, _, _, err := c.api.Txn().Txn(ops, consistent(ctx))
		return &model.Response{Succeeded: ok}, err
	}}
}

func consulEntry(pair *api.KVPair) model.Entry {
	if pair == nil {
		return model.Entry{}
	}
	return model.Entry{Value: string(pair.Value), Revision: int64(pair.ModifyIndex)}
}
