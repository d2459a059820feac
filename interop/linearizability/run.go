package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"linearizability/cluster"
	"linearizability/workload"
)

const (
	initialNodes, initialShards = 3, 4
	minShards, maxShards        = 2, 6
	maxReshardAttempts          = 6
	// minFillerBatches is the amount of filler to add when a copy first turns out to be too short.
	minFillerBatches = 64
	// writersPerNode is the number of writing clients for each workload. There is also one reader.
	writersPerNode = 2
	// progressWrites is the number of writes that shows that a workload is being served.
	progressWrites = 10
	// overtime bounds how much longer than its duration a run may take to finish its faults.
	overtime = 15 * time.Minute
)

// A run tests one protocol on one cluster.
type run struct {
	options
	protocol, dir string
	rng           *rand.Rand
	workloads     []*workload.Workload
	cluster       *cluster.Cluster
	// status is the state of the cluster before the current fault.
	status *cluster.Status
	// stopClients has a function for each node that stops its clients and waits for them.
	stopClients map[*cluster.Node]func()
	// injected counts the completed faults by name.
	injected   map[string]int
	isolations []isolation
	// targets counts the leaders that were picked, so that the keyspaces can take turns.
	targets int
	// fillerBatches counts the calls to workload.AddFiller.
	fillerBatches int
}

func newRun(o options, protocol, dir string) *run {
	return &run{
		options: o, protocol: protocol, dir: dir,
		rng:         rand.New(rand.NewPCG(o.seed, 0)),
		workloads:   workload.All(),
		stopClients: map[*cluster.Node]func(){},
		injected:    map[string]int{},
	}
}

// execute records the histories. When it returns, all clients and nodes have stopped.
func (r *run) execute(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, r.duration+overtime)
	defer cancel()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	r.cluster = cluster.New(r.binary, r.protocol, r.dir, fail)
	defer r.cluster.Close()
	defer r.stopAllClients()

	if err := r.start(ctx); err != nil {
		return err
	}
	if err := r.injectFaults(ctx); err != nil {
		return err
	}
	r.stopAllClients()
	return errors.Join(r.readEverything(ctx), context.Cause(ctx))
}

func (r *run) start(ctx context.Context) error {
	if err := r.cluster.Bootstrap(ctx, initialNodes, initialShards); err != nil {
		return err
	}
	for _, node := range r.cluster.Nodes {
		if err := r.startClients(ctx, node); err != nil {
			return err
		}
	}
	return r.settle(ctx)
}

// settle waits until the cluster has recovered from the last fault.
func (r *run) settle(ctx context.Context) (err error) {
	if err := r.waitForProgress(ctx); err != nil {
		return err
	}
	if r.status, err = r.cluster.WaitUntilHealthy(ctx); err != nil {
		return err
	}
	for _, w := range r.workloads {
		if len(r.status.Keyspace(w.Keyspace).Shards) == 0 {
			return fmt.Errorf("the cluster does not report a keyspace named %s", w.Keyspace)
		}
	}
	return nil
}

// waitForProgress waits until every workload has had more writes acknowledged.
func (r *run) waitForProgress(ctx context.Context) error {
	var goals []int
	for _, w := range r.workloads {
		goals = append(goals, w.Recorder.Stored()+progressWrites)
	}
	return cluster.Wait(ctx, "writes are acknowledged", func(context.Context) error {
		for i, w := range r.workloads {
			if w.Recorder.Stored() < goals[i] {
				return fmt.Errorf("%s is stalled", w.Name)
			}
		}
		return nil
	})
}

func (r *run) startClients(ctx context.Context, node *cluster.Node) error {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	r.stopClients[node] = func() { cancel(); wg.Wait() }
	for _, w := range r.workloads {
		for i := range writersPerNode + 1 {
			worker, err := w.NewWorker(ctx, node, r.seed)
			if err != nil {
				return err
			}
			if i < writersPerNode {
				wg.Go(func() { worker.Write(ctx) })
			} else {
				wg.Go(func() { worker.Read(ctx) })
			}
		}
	}
	return nil
}

func (r *run) stopAllClients() {
	for _, stop := range r.stopClients {
		stop()
	}
}

func (r *run) readEverything(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, w := range r.workloads {
		worker, err := w.NewWorker(ctx, r.anyNode(), r.seed)
		if err != nil {
			return err
		}
		if err := worker.ReadAll(ctx); err != nil {
			return err
		}
	}
	return nil
}
