package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"path/filepath"
	"slices"
	"time"

	"linearizability/history"
	"linearizability/workload"
)

const (
	checkTimeout = time.Minute
	// maxFailures is the number of failed histories after which the rest of a workload is skipped.
	maxFailures = 3
	// A workload needs this many acknowledged operations in total, and this many successes for each
	// kind of call. An idle cluster is trivially linearizable.
	minAcknowledged, minSuccessesPerCall = 1000, 10
)

// checkHistories runs Porcupine on all histories, and saves those that fail.
func (r *run) checkHistories(ctx context.Context) error {
	var errs []error
	for _, w := range r.workloads {
		errs = append(errs, r.checkWorkload(ctx, w))
	}
	return errors.Join(append(errs, context.Cause(ctx))...)
}

func (r *run) checkWorkload(ctx context.Context, w *workload.Workload) error {
	var errs []error
	for _, h := range w.Recorder.Histories() {
		if ctx.Err() != nil || len(errs) == maxFailures {
			break
		}
		if err := h.Check(checkTimeout); err != nil {
			base := filepath.Join(r.dir, w.Name+"-"+h.Group)
			errs = append(errs, fmt.Errorf("%s: %w; see %s.html", w.Name, err, base))
			if err := h.Save(base, checkTimeout); err != nil {
				return errors.Join(append(errs, err)...)
			}
		}
	}
	return errors.Join(errs...)
}

// checkCoverage prints what a run covered, and returns an error if that was too little for its
// linearizable histories to mean anything.
func (r *run) checkCoverage() error {
	messages, err := r.cluster.CheckTraffic()
	log.Printf("%s: %d consensus messages, faults: %v", r.protocol, messages, r.injected)
	errs := []error{err}
	var all []history.Operation
	for _, w := range r.workloads {
		histories := w.Recorder.Histories()
		var ops []history.Operation
		for _, h := range histories {
			ops = append(ops, h.Operations...)
		}
		all = append(all, ops...)
		t := count(ops)
		log.Printf("%s: %s: %d histories, %v", r.protocol, w.Name, len(histories), t)
		if err := errors.Join(t.checkCoverage(w.Calls), history.CheckFalsified(histories, checkTimeout)); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", w.Name, err))
		}
	}
	return errors.Join(append(errs, checkIsolations(r.isolations, all))...)
}

// hasViolation checks the operations that have been recorded so far.
func (r *run) hasViolation() bool {
	isIllegal := func(h *history.History) bool { return errors.Is(h.Check(checkTimeout), history.ErrViolation) }
	return slices.ContainsFunc(r.workloads, func(w *workload.Workload) bool {
		return slices.ContainsFunc(w.Recorder.Snapshot(), isIllegal)
	})
}

// checkIsolations shows that the partitions were real. A write needs a quorum, so if an isolated node
// acknowledges one, then either traffic bypasses the relays or the node does not wait for a quorum.
func checkIsolations(isolations []isolation, ops []history.Operation) error {
	for _, i := range isolations {
		during := slices.DeleteFunc(slices.Clone(ops), func(op history.Operation) bool {
			return op.Node != i.node || op.Return < i.start || op.Call > i.end
		})
		if len(during) == 0 {
			return fmt.Errorf("no client used %s while it was isolated at %v", i.node, i.start)
		}
		for _, op := range during {
			if op.Stored() && op.Call > i.start && op.Return < i.end {
				return fmt.Errorf("%s acknowledged %v at %v while it was isolated", i.node, op.Request, op.Return)
			}
		}
	}
	return nil
}

// A tally summarises the operations of one workload.
type tally struct {
	acknowledged int
	// failedGuards counts the acknowledged operations whose condition was false.
	failedGuards                  int
	unknownWrites, rejectedWrites int
	// successes counts the other acknowledged operations by call.
	successes map[string]int
}

func count(ops []history.Operation) tally {
	t := tally{successes: map[string]int{}}
	for _, op := range ops {
		switch {
		case op.Outcome == history.Acknowledged && op.Response.Succeeded:
			t.acknowledged++
			t.successes[op.Name]++
		case op.Outcome == history.Acknowledged:
			t.acknowledged++
			t.failedGuards++
		case op.Outcome == history.Unknown && op.Request.IsWrite():
			t.unknownWrites++
		case op.Request.IsWrite():
			t.rejectedWrites++
		}
	}
	return t
}

func (t tally) checkCoverage(calls []string) error {
	rare := slices.DeleteFunc(slices.Clone(calls), func(call string) bool { return t.successes[call] >= minSuccessesPerCall })
	switch {
	case t.acknowledged < minAcknowledged:
		return fmt.Errorf("only %d operations were acknowledged, but %d are required", t.acknowledged, minAcknowledged)
	case len(rare) > 0:
		return fmt.Errorf("some calls succeeded fewer than %d times: %v", minSuccessesPerCall, rare)
	case t.failedGuards == 0:
		return errors.New("no conditional write failed, so the clients never contended")
	}
	return nil
}

func (t tally) String() string {
	return fmt.Sprintf("%d operations acknowledged (%d failed conditions, successes: %v), %d writes unknown, %d rejected",
		t.acknowledged, t.failedGuards, t.successes, t.unknownWrites, t.rejectedWrites)
}
