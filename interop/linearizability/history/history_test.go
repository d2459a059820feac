package history

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"linearizability/model"
)

func put(at time.Duration, value string, outcome Outcome) Operation {
	op := Operation{Call: at, Return: at + 1, Outcome: outcome, Request: model.Request{Then: []model.Step{model.Put(0, value)}}}
	if outcome == Acknowledged {
		op.Response = &model.Response{Succeeded: true}
	}
	return op
}

func get(at time.Duration, value string) Operation {
	return Operation{
		Call: at, Return: at + 1, Outcome: Acknowledged,
		Request:  model.Request{Then: []model.Step{model.Get(0)}},
		Response: &model.Response{Succeeded: true, Reads: []model.Entry{{Value: value}}},
	}
}

func of(ops ...Operation) *History { return &History{Operations: ops} }

func TestOnlyAnUnknownWriteMayTakeEffectAfterItReturns(t *testing.T) {
	for outcome, want := range map[Outcome]error{Unknown: nil, Acknowledged: ErrViolation, Rejected: ErrViolation} {
		if err := of(put(0, "a", outcome), get(10, ""), get(20, "a")).Check(time.Minute); err != want {
			t.Errorf("%s: got %v, want %v", outcome, err, want)
		}
	}
}

func TestACheckerTimeoutIsAFailure(t *testing.T) {
	// To reject the read, Porcupine would have to try every subset of the writes.
	h := of(get(100, "never written"))
	for i := range 64 {
		h.Operations = append(h.Operations, put(0, fmt.Sprint(i), Unknown))
	}
	if err := h.Check(time.Millisecond); !errors.Is(err, ErrTimeout) {
		t.Errorf("got %v", err)
	}
}

func TestAViolationCanBeVisualised(t *testing.T) {
	base := filepath.Join(t.TempDir(), "history")
	if err := of(put(0, "lost", Acknowledged), get(10, "")).Save(base, time.Minute); err != nil {
		t.Fatal(err)
	}
	if page, err := os.ReadFile(base + ".html"); !strings.Contains(string(page), "put(k0, lost)") {
		t.Errorf("the visualisation does not show the write (%v)", err)
	}
}

func TestFalsificationNeedsAHistoryThatCanBeWrong(t *testing.T) {
	h := of(put(0, "a", Acknowledged), get(10, "a"), put(20, "b", Acknowledged), get(30, "b"))
	if err := errors.Join(CheckFalsified([]*History{h}, time.Minute), h.Check(time.Minute)); err != nil {
		t.Error(err)
	}
	if CheckFalsified([]*History{of(put(0, "a", Acknowledged))}, time.Minute) == nil {
		t.Error("a history without reads passed")
	}
}

func TestWritersMoveOnBeforeAHistoryBecomesTooExpensive(t *testing.T) {
	for outcome, limit := range map[Outcome]int{Acknowledged: maxWrites, Unknown: maxUnknownWrites} {
		r, rng := NewRecorder(1), rand.New(rand.NewPCG(1, 1))
		for range limit + 1 {
			r.Record(r.BeginWrite(rng), put(0, "a", outcome))
		}
		if all := r.Histories(); len(all) != 2 || len(all[0].Operations) != limit {
			t.Errorf("%s: the first of %d histories has %d writes", outcome, len(all), len(all[0].Operations))
		}
	}
}

func TestConcurrentWritesAreLimited(t *testing.T) {
	r, rng := NewRecorder(1), rand.New(rand.NewPCG(1, 1))
	r.Record(r.BeginWrite(rng), put(0, "a", Unknown))
	for concurrent := 1; concurrent <= maxConcurrentWrites; concurrent++ {
		if admitted := r.BeginWrite(rng) != nil; admitted != (concurrent < maxConcurrentWrites) {
			t.Errorf("with %d concurrent writes: admitted = %t", concurrent, admitted)
		}
	}
}
