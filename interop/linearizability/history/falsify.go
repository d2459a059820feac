package history

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"linearizability/model"
)

// A falsification turns a linearizable history into one that is certainly not. It returns nil if the
// history has no suitable operations.
type falsification struct {
	name  string
	apply func([]Operation) []Operation
}

var falsifications = []falsification{
	{"a stale read", withStaleRead},
	{"a rejected write that took effect", withRejectedWrite},
}

// CheckFalsified plants each kind of anomaly in one of these linearizable histories, and returns an
// error unless Porcupine finds it. This guards against a client that records too little for any
// history to be illegal, which unit tests of the model cannot notice.
func CheckFalsified(histories []*History, timeout time.Duration) error {
	var errs []error
	for _, f := range falsifications {
		errs = append(errs, f.check(histories, timeout))
	}
	return errors.Join(errs...)
}

func (f falsification) check(histories []*History, timeout time.Duration) error {
	// Start in the middle of the run, where the histories are affected by faults.
	middle := len(histories) / 2
	for _, h := range slices.Concat(histories[middle:], histories[:middle]) {
		falsified := History{Operations: f.apply(slices.Clone(h.Operations))}
		if falsified.Operations == nil {
			continue
		}
		if err := falsified.Check(timeout); !errors.Is(err, ErrViolation) {
			return fmt.Errorf("the checker missed %s planted in %s (result: %v)", f.name, h.Group, err)
		}
		return nil
	}
	return fmt.Errorf("no history has enough operations to plant %s", f.name)
}

// withStaleRead makes a read return the same entries as an earlier one, although one of them was
// overwritten in between. The store's revision is removed, so that only the data gives it away.
func withStaleRead(ops []Operation) []Operation {
	for _, early := range ops {
		for i, late := range ops {
			if isRepeatedRead(early, late) && isOverwritten(ops, early, late.Call) {
				ops[i].Response = &model.Response{Succeeded: true, Reads: early.Response.Reads}
				return ops
			}
		}
	}
	return nil
}

func isRepeatedRead(early, late Operation) bool {
	return early.isRead() && late.isRead() && early.Return < late.Call &&
		slices.Equal(early.Request.Then, late.Request.Then)
}

func (op Operation) isRead() bool {
	return op.Outcome == Acknowledged && !op.Request.IsWrite() && len(op.Request.If) == 0
}

// isOverwritten returns whether a value that the read saw was replaced before the deadline.
func isOverwritten(ops []Operation, read Operation, deadline time.Duration) bool {
	for _, write := range ops {
		if !write.Stored() || write.Call <= read.Return || write.Return >= deadline {
			continue
		}
		for _, step := range write.Request.Branch(write.Response) {
			at := slices.Index(read.Request.Then, model.Get(step.Key))
			if step.Verb == model.VerbPut && at >= 0 && read.Response.Reads[at].Exists() {
				return true
			}
		}
	}
	return false
}

// withRejectedWrite marks a put as rejected, although a read returned its value.
func withRejectedWrite(ops []Operation) []Operation {
	seen := map[string]bool{}
	for _, op := range ops {
		if op.isRead() {
			for _, entry := range op.Response.Reads {
				seen[entry.Value] = entry.Exists()
			}
		}
	}
	wasSeen := func(step model.Step) bool { return seen[step.Value] }
	for i, op := range ops {
		if op.Stored() && slices.ContainsFunc(op.Request.Branch(op.Response), wasSeen) {
			ops[i].Outcome, ops[i].Response = Rejected, nil
			return ops
		}
	}
	return nil
}
