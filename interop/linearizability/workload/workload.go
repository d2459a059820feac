// Package workload drives each API with its usual Go client, and describes every call in terms of
// the model.
package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"linearizability/cluster"
	"linearizability/history"
	"linearizability/model"
)

const (
	requestTimeout = 2 * time.Second
	// maxThinkTime paces the clients, so that they leave enough CPU for the nodes.
	maxThinkTime = 80 * time.Millisecond
	errorBackoff = 150 * time.Millisecond
)

// errRejected marks an error after which the request is guaranteed to have no effect. Any other
// error is an unknown outcome.
var errRejected = errors.New("rejected")

// A Workload is the set of clients that use one keyspace, and their histories.
type Workload struct {
	Name     string
	Keyspace string
	// Calls lists the names of the calls that a run must cover.
	Calls    []string
	Recorder *history.Recorder
	connect  func(*cluster.Node) (client, error)
}

// All returns a new instance of each workload.
func All() []*Workload {
	return []*Workload{
		{"etcd", "default", etcdCalls, history.NewRecorder(1), connectEtcd("default")},
		// A group lives in one shard, so several groups are needed to keep several shards busy.
		{"etcd-sharded", cluster.Sharded, etcdCalls, history.NewRecorder(3), connectEtcd(cluster.Sharded)},
		{"zookeeper", "zookeeper", zooKeeperCalls, history.NewRecorder(1), connectZooKeeper},
		{"consul", "consul", consulCalls, history.NewRecorder(1), connectConsul},
	}
}

// A client builds calls for one API. It only ever talks to one node: a client that failed over would
// leave an isolated node before that node had a chance to serve a stale read.
type client interface {
	// readKey returns a call that reads one key.
	readKey(group string, key int) call
	// readGroup returns calls that together read all keys, in order.
	readGroup(group string) []call
	// write returns a random write.
	write(w write) call
	close()
}

// A call is a request in the client's API, together with its meaning in the model.
type call struct {
	name    string
	request model.Request
	// send must not let the request reach the server more than once.
	send func(context.Context) (*model.Response, error)
}

// A write holds the ingredients of a random write.
type write struct {
	rng   *rand.Rand
	group string
	// key and other are different keys of the group.
	key, other int
	// seen is the result of a recent read, which conditional writes compare with.
	seen [model.Keys]model.Entry
}

var lastValue, lastClient atomic.Int64

// newValue returns a value that has not been written before.
func newValue() string { return fmt.Sprint(lastValue.Add(1)) }

// unchanged returns a guard that holds if the key still passes the test, or is still absent.
func (w write) unchanged(key int, test model.Test) model.Guard {
	if !w.seen[key].Exists() {
		test = model.IsAbsent
	}
	return model.Guard{Key: key, Test: test, Seen: w.seen[key]}
}

func getAll() (steps []model.Step) {
	for key := range model.Keys {
		steps = append(steps, model.Get(key))
	}
	return steps
}

func steps(steps ...model.Step) []model.Step { return steps }

func guards(guards ...model.Guard) []model.Guard { return guards }

// keyName returns the name of a key in etcd or Consul. The slash keeps a group in one shard.
func keyName(group string, key int) string { return fmt.Sprintf("%s/%d", group, key) }

// inKeyOrder returns the entry of each key in the group. Unexpected keys are appended, so that the
// model rejects the response.
func inKeyOrder(group string, found map[string]model.Entry) (entries []model.Entry) {
	for key := range model.Keys {
		entries = append(entries, found[keyName(group, key)])
		delete(found, keyName(group, key))
	}
	for _, entry := range found {
		entries = append(entries, entry)
	}
	return entries
}

// A Worker runs one client, one call at a time.
type Worker struct {
	id       int
	node     string
	client   client
	recorder *history.Recorder
	rng      *rand.Rand
}

// NewWorker connects a client to the node, until the context ends.
func (w *Workload) NewWorker(ctx context.Context, node *cluster.Node, seed uint64) (*Worker, error) {
	client, err := w.connect(node)
	if err != nil {
		return nil, fmt.Errorf("connect %s client to %s: %w", w.Name, node.Name, err)
	}
	// Closing the client is the only way to interrupt a ZooKeeper call.
	context.AfterFunc(ctx, client.close)
	id := lastClient.Add(1)
	return &Worker{int(id), node.Name, client, w.Recorder, rand.New(rand.NewPCG(seed, uint64(id)))}, nil
}

// Read reads until the context ends. Each node needs a worker that never writes, because a write to
// an isolated node blocks during exactly the period in which a read could be stale.
func (w *Worker) Read(ctx context.Context) {
	for ok := true; w.pause(ctx, ok); {
		h := w.recorder.PickForRead(w.rng)
		if w.rng.IntN(2) == 0 {
			ok = w.do(ctx, h, w.client.readKey(h.Group, w.rng.IntN(model.Keys))) != nil
		} else {
			_, ok = w.readGroup(ctx, h)
		}
	}
}

// Write runs read-modify-write cycles until the context ends.
func (w *Worker) Write(ctx context.Context) {
	for ok := true; w.pause(ctx, ok); {
		h := w.recorder.BeginWrite(w.rng)
		if h == nil {
			continue
		}
		keys := w.rng.Perm(model.Keys)
		next := write{rng: w.rng, group: h.Group, key: keys[0], other: keys[1]}
		// Some writes skip the read, so that they also reach a node that cannot serve reads.
		if w.rng.IntN(4) > 0 {
			next.seen, _ = w.readGroup(ctx, h)
		}
		ok = w.do(ctx, h, w.client.write(next)) != nil
	}
}

// ReadAll reads every group once more, to reveal any writes that were lost since its last read.
func (w *Worker) ReadAll(ctx context.Context) error {
	for _, h := range w.recorder.Histories() {
		for _, ok := w.readGroup(ctx, h); !ok; _, ok = w.readGroup(ctx, h) {
			if !w.pause(ctx, false) {
				return fmt.Errorf("final read of %s on %s: %w", h.Group, w.node, context.Cause(ctx))
			}
		}
	}
	return nil
}

func (w *Worker) readGroup(ctx context.Context, h *history.History) (seen [model.Keys]model.Entry, ok bool) {
	var entries []model.Entry
	for _, c := range w.client.readGroup(h.Group) {
		response := w.do(ctx, h, c)
		if response == nil {
			return seen, false
		}
		entries = append(entries, response.Reads...)
	}
	copy(seen[:], entries)
	return seen, true
}

// do sends a call and records it. It returns nil unless the call was acknowledged.
func (w *Worker) do(ctx context.Context, h *history.History, c call) *model.Response {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	op := history.Operation{Client: w.id, Node: w.node, Name: c.name, Request: c.request, Call: history.Now()}
	response, err := c.send(ctx)
	op.Return = history.Now()
	switch {
	case err == nil:
		op.Outcome, op.Response = history.Acknowledged, response
	case errors.Is(err, errRejected):
		op.Outcome, op.Error = history.Rejected, err.Error()
	default:
		op.Outcome, op.Error = history.Unknown, err.Error()
	}
	w.recorder.Record(h, op)
	return op.Response
}

// pause waits before the next call, and returns false if the context has ended.
func (w *Worker) pause(ctx context.Context, lastCallOK bool) bool {
	delay := time.Duration(w.rng.Int64N(int64(maxThinkTime)))
	if !lastCallOK {
		delay += errorBackoff
	}
	return cluster.Sleep(ctx, delay) == nil
}
