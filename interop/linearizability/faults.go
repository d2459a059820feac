package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"time"

	"linearizability/cluster"
	"linearizability/history"
	"linearizability/workload"
)

// A fault disturbs a healthy cluster, and then undoes anything that the cluster cannot fix itself.
type fault struct {
	name   string
	inject func(*run, context.Context) error
	// perRound is how often the fault occurs in each round.
	perRound int
	// growth is the change in the number of nodes.
	growth int
}

// The keyspaces take turns as the target of a fault that hits a leader.
var faults = []fault{
	{"kill-leader", func(r *run, ctx context.Context) error { return r.kill(ctx, r.nextLeader()) }, 2, 0},
	{"kill-any", func(r *run, ctx context.Context) error { return r.kill(ctx, r.anyNode()) }, 1, 0},
	{"kill-all", (*run).killAll, 1, 0},
	{"pause-leader", func(r *run, ctx context.Context) error { return r.pause(ctx, r.nextLeader()) }, 2, 0},
	{"isolate-leader-drop", func(r *run, ctx context.Context) error { return r.isolate(ctx, false) }, 2, 0},
	{"isolate-leader-reset", func(r *run, ctx context.Context) error { return r.isolate(ctx, true) }, 2, 0},
	{"cut-link", (*run).cutLink, 1, 0},
	{"add-member", (*run).addMember, 2, +1},
	{"remove-leader", func(r *run, ctx context.Context) error { return r.removeMember(ctx, r.nextLeader()) }, 1, -1},
	{"remove-any", func(r *run, ctx context.Context) error { return r.removeMember(ctx, r.anyNode()) }, 1, -1},
	{"reshard", (*run).reshard, 1, 0},
	{"kill-during-copy", (*run).killDuringCopy, 1, 0},
	{"reshard-and-kill", (*run).reshardAndKill, 1, 0},
}

// injectFaults injects faults one at a time, in shuffled rounds. The first round is always completed,
// so that a short run still covers every fault.
func (r *run) injectFaults(ctx context.Context) error {
	deadline := time.Now().Add(r.duration)
	for round := 0; round == 0 || time.Now().Before(deadline); round++ {
		for _, f := range r.shuffledRound() {
			if round > 0 && time.Now().After(deadline) {
				break
			}
			if err := r.inject(ctx, f); err != nil {
				return fmt.Errorf("%s: %w", f.name, err)
			}
			// Mutant builds are not optimised, so do not run one for longer than necessary.
			if r.expectViolation && r.hasViolation() {
				return nil
			}
		}
	}
	return nil
}

// shuffledRound returns the faults in random order, except that all additions come before all
// removals. Each round therefore takes the cluster from three nodes to five, and back.
func (r *run) shuffledRound() (round []fault) {
	for _, f := range faults {
		round = append(round, slices.Repeat([]fault{f}, f.perRound)...)
	}
	r.rng.Shuffle(len(round), func(i, j int) { round[i], round[j] = round[j], round[i] })
	for i := range round {
		addition := slices.IndexFunc(round[i:], func(f fault) bool { return f.growth > 0 })
		if round[i].growth < 0 && addition >= 0 {
			round[i], round[i+addition] = round[i+addition], round[i]
		}
	}
	return round
}

func (r *run) inject(ctx context.Context, f fault) error {
	r.logf("%s, with %d nodes", f.name, len(r.cluster.Nodes))
	if err := f.inject(r, ctx); err != nil {
		return err
	}
	r.injected[f.name]++
	return r.settle(ctx)
}

// logf logs with the time on the clock of the histories, so that the two can be compared.
func (r *run) logf(format string, args ...any) {
	log.Printf("%s: at %v: %s", r.protocol, history.Now().Round(time.Millisecond), fmt.Sprintf(format, args...))
}

func (r *run) anyNode() *cluster.Node {
	return r.cluster.Nodes[r.rng.IntN(len(r.cluster.Nodes))]
}

func (r *run) nextLeader() *cluster.Node {
	r.targets++
	keyspace := r.workloads[r.targets%len(r.workloads)].Keyspace
	leaders := r.cluster.Leaders(r.status, keyspace)
	leader := leaders[r.rng.IntN(len(leaders))]
	r.logf("  the target is %s, a leader of %s", leader.Name, keyspace)
	return leader
}

func (r *run) sleepUpTo(ctx context.Context, limit time.Duration) error {
	return cluster.Sleep(ctx, time.Duration(r.rng.Int64N(int64(limit))))
}

// outlast waits until the other nodes have made progress without the faulty one, so that it has
// something to be wrong about. The random delay varies the state in which the fault ends.
func (r *run) outlast(ctx context.Context) error {
	if err := r.waitForProgress(ctx); err != nil {
		return err
	}
	return r.sleepUpTo(ctx, 2*time.Second)
}

func (r *run) kill(ctx context.Context, node *cluster.Node) error {
	cluster.Kill(node)
	if err := r.outlast(ctx); err != nil {
		return err
	}
	return node.Start()
}

func (r *run) killAll(context.Context) (err error) {
	cluster.Kill(r.cluster.Nodes...)
	for _, node := range r.cluster.Nodes {
		err = errors.Join(err, node.Start())
	}
	return err
}

func (r *run) pause(ctx context.Context, node *cluster.Node) error {
	if err := node.Pause(); err != nil {
		return err
	}
	return errors.Join(r.outlast(ctx), node.Resume())
}

// An isolation is a period throughout which a node could not reach any other node.
type isolation struct {
	node       string
	start, end time.Duration
}

// isolate cuts off a leader. If its connections are reset, the others replace it at once, well before
// it steps down. That leaves the longest window with two leaders.
func (r *run) isolate(ctx context.Context, reset bool) error {
	node := r.nextLeader()
	r.cluster.Isolate(node, reset)
	start := history.Now()
	err := r.outlast(ctx)
	r.isolations = append(r.isolations, isolation{node.Name, start, history.Now()})
	return errors.Join(err, r.cluster.Heal())
}

// cutLink separates a leader from one of its followers.
func (r *run) cutLink(ctx context.Context) error {
	leader, other := r.nextLeader(), r.anyNode()
	for other == leader {
		other = r.anyNode()
	}
	r.cluster.CutLink(leader, other)
	return errors.Join(r.outlast(ctx), r.cluster.Heal())
}

// addMember starts the new node's clients at once, since it must not serve them before it has data.
func (r *run) addMember(ctx context.Context) error {
	node, err := r.cluster.Join()
	if err != nil {
		return err
	}
	return r.startClients(ctx, node)
}

// removeMember keeps the node's clients running for as long as it might respond to them.
func (r *run) removeMember(ctx context.Context, node *cluster.Node) error {
	defer r.stopClients[node]()
	return r.cluster.Remove(ctx, node)
}

// reshard completes a resharding during which writes were acknowledged. It retries, because the
// cluster cancels the change if it would pause writes for too long.
func (r *run) reshard(ctx context.Context) error {
	for range maxReshardAttempts {
		shards, result, err := r.beginOnlineCopy(ctx)
		if err != nil {
			return err
		}
		r.logf("  the result of the command is %v", <-result)
		if err := r.settle(ctx); err != nil || r.shardCount() == shards {
			return err
		}
	}
	return errors.New("every resharding was cancelled")
}

func (r *run) killDuringCopy(ctx context.Context) error {
	_, result, err := r.beginOnlineCopy(ctx)
	if err != nil {
		return err
	}
	err = r.kill(ctx, r.anyNode())
	r.logf("  the result of the interrupted command is %v", <-result)
	return err
}

// beginOnlineCopy starts a resharding, and returns while it is still copying, once it has seen writes
// being acknowledged. If the copy ends too soon for that, it adds data and tries again.
func (r *run) beginOnlineCopy(ctx context.Context) (shards int, result <-chan error, err error) {
	for range maxReshardAttempts {
		shards = r.otherShardCount()
		result = r.cluster.Reshard(ctx, shards)
		if isOnline, err := r.writesContinueDuringCopy(ctx); err != nil || isOnline {
			return shards, result, err
		}
		r.logf("  saw no writes during the copy; the result of the command is %v", <-result)
		for goal := max(2*r.fillerBatches, minFillerBatches); r.fillerBatches < goal; r.fillerBatches++ {
			if err := workload.AddFiller(ctx, r.cluster.Nodes[0], r.fillerBatches); err != nil {
				return 0, nil, err
			}
		}
		if err := r.settle(ctx); err != nil {
			return 0, nil, err
		}
	}
	return 0, nil, errors.New("no writes were acknowledged during any copy")
}

func (r *run) writesContinueDuringCopy(ctx context.Context) (bool, error) {
	if isCopying, err := r.cluster.IsCopying(ctx); !isCopying {
		return false, err
	}
	if err := r.waitForProgress(ctx); err != nil {
		return false, err
	}
	return r.cluster.IsCopying(ctx)
}

// reshardAndKill kills a node at a random time while the command is running, so that it can also hit
// the start or the switch. If the command ends before the kill, it tries again with a shorter delay.
func (r *run) reshardAndKill(ctx context.Context) error {
	for limit := 4 * time.Second; limit > time.Millisecond; limit /= 2 {
		result := r.cluster.Reshard(ctx, r.otherShardCount())
		if r.sleepUpTo(ctx, limit) == nil && len(result) == 0 {
			err := r.kill(ctx, r.anyNode())
			r.logf("  the result of the interrupted command is %v", <-result)
			return err
		}
		r.logf("  the command ended before the kill, with the result %v", <-result)
		if err := r.settle(ctx); err != nil {
			return err
		}
	}
	return errors.New("every resharding ended before a node could be killed")
}

func (r *run) shardCount() int {
	return len(r.status.Keyspace(cluster.Sharded).Shards)
}

func (r *run) otherShardCount() int {
	for {
		shards := minShards + r.rng.IntN(maxShards-minShards+1)
		if shards != r.shardCount() {
			return shards
		}
	}
}
