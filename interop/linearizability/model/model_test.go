package model

import (
	"testing"

	"github.com/anishathalye/porcupine"
)

// An exchange is a request and its response, which is nil if the outcome is unknown.
type exchange struct {
	request  Request
	response *Response
}

// isLinearizable checks a history in which each call starts after the previous one has returned.
func isLinearizable(exchanges ...exchange) bool {
	var ops []porcupine.Operation
	for i, e := range exchanges {
		op := porcupine.Operation{Input: e.request, Output: e.response, Call: int64(2 * i), Return: int64(2*i + 1)}
		if e.response == nil {
			op.Return = int64(2 * len(exchanges))
		}
		ops = append(ops, op)
	}
	return porcupine.CheckOperations(Porcupine, ops)
}

func do(steps ...Step) Request { return Request{Then: steps} }

func when(key int, test Test, seen Entry, steps ...Step) Request {
	return Request{If: []Guard{{key, test, seen}}, Then: steps}
}

func ok(revision int64, reads ...Entry) *Response {
	return &Response{Succeeded: true, Revision: revision, Reads: reads}
}

// A pair is a last call with one legal and one illegal response. Testing both shows that the history
// is rejected because of that response, and not because of a mistake in its prefix.
type pair struct {
	name           string
	request        Request
	legal, illegal *Response
}

func checkPairs(t *testing.T, prefix []exchange, pairs []pair) {
	for _, p := range pairs {
		t.Run(p.name, func(t *testing.T) {
			if !isLinearizable(append(prefix, exchange{p.request, p.legal})...) {
				t.Errorf("rejected %v → %v", p.request, p.legal)
			}
			if isLinearizable(append(prefix, exchange{p.request, p.illegal})...) {
				t.Errorf("accepted %v → %v", p.request, p.illegal)
			}
		})
	}
}

func TestEtcdAnomaliesAreRejected(t *testing.T) {
	a, b, c := Entry{"a", 1, 5}, Entry{"b", 2, 8}, Entry{"c", 1, 8}
	prefix := []exchange{{do(Put(0, "a")), ok(5)}, {do(Put(0, "b"), Put(1, "c")), ok(8)}}
	failed := &Response{Revision: 8}
	orElse := when(0, SameValue, a, Put(0, "d"))
	orElse.Else = []Step{Delete(0), Get(0)}
	checkPairs(t, prefix, []pair{
		{"stale read", do(Get(0)), ok(8, b), ok(8, a)},
		{"lost write", do(Get(1)), ok(8, c), ok(8, Entry{})},
		{"value that was never written", do(Get(2)), ok(8, Entry{}), ok(8, Entry{"z", 1, 8})},
		{"torn transaction", do(Get(0), Get(1)), ok(8, b, c), ok(8, a, c)},
		{"missing result", do(Get(0), Get(1)), ok(8, b, c), ok(8, b)},
		{"extra result", do(Get(0)), ok(8, b), ok(8, b, c)},
		{"write applied twice", do(Get(0)), ok(8, b), ok(8, Entry{"b", 3, 8})},
		{"wrong mod revision", do(Get(0)), ok(9, b), ok(9, Entry{"b", 2, 9})},
		{"revision goes back", do(Get(2)), ok(8, Entry{}), ok(7, Entry{})},
		{"put reuses a revision", do(Put(2, "d")), ok(9), ok(8)},
		{"delete reuses a revision", do(Delete(0)), ok(9), ok(8)},
		{"empty delete goes back", do(Delete(2)), ok(8), ok(7)},
		{"stale value matches", when(0, SameValue, a, Put(0, "d")), failed, ok(9)},
		{"stale version matches", when(0, SameVersion, a, Put(0, "d")), failed, ok(9)},
		{"stale revision matches", when(0, SameRevision, a, Put(0, "d")), failed, ok(9)},
		{"current revision does not match", when(0, SameRevision, b, Put(0, "d")), ok(9), failed},
		{"own write is invisible", do(Put(0, "d"), Get(0)), ok(9, Entry{"d", 3, 9}), ok(9, b)},
		{"else branch is skipped", orElse, &Response{Revision: 9, Reads: []Entry{{}}}, &Response{Revision: 9, Reads: []Entry{b}}},
	})
}

func TestZooKeeperAnomaliesAreRejected(t *testing.T) {
	a, b := Entry{"a", 1, 20}, Entry{"b", 2, 30}
	multi := Request{If: []Guard{{1, IsAbsent, Entry{}}, {0, SameVersion, a}}, Then: []Step{Put(1, "x"), Put(0, "y")}}
	prefix := []exchange{
		{when(0, IsAbsent, Entry{}, Put(0, "a")), ok(0)},
		{when(0, SameVersion, a, Put(0, "b"), Get(0)), ok(0, b)},
		{multi, &Response{Reason: KeyChanged}},
	}
	set := when(0, IsPresent, Entry{}, Put(0, "c"), Get(0))
	checkPairs(t, prefix, []pair{
		{"stale read after sync", do(Get(0)), ok(0, b), ok(0, a)},
		{"created twice", when(0, IsAbsent, Entry{}, Put(0, "c")), &Response{Reason: KeyExists}, ok(0)},
		{"stale version matches", when(0, SameVersion, a, Delete(0)), &Response{Reason: KeyChanged}, ok(0)},
		{"set creates a znode", when(1, IsPresent, Entry{}, Put(1, "c")), &Response{Reason: KeyMissing}, ok(0)},
		{"wrong error", when(0, SameVersion, a, Delete(0)), &Response{Reason: KeyChanged}, &Response{Reason: KeyMissing}},
		{"version skips", set, ok(0, Entry{"c", 3, 31}), ok(0, Entry{"c", 4, 31})},
		{"zxid is reused", set, ok(0, Entry{"c", 3, 31}), ok(0, Entry{"c", 3, 30})},
		{"failed multi is not undone", do(Get(1)), ok(0, Entry{}), ok(0, Entry{"x", 1, 31})},
	})
}

func TestConsulAnomaliesAreRejected(t *testing.T) {
	a, b := Entry{Value: "a", Revision: 20}, Entry{Value: "b", Revision: 30}
	prefix := []exchange{
		{do(Put(0, "a")), ok(0)}, {do(Get(0)), ok(0, a)},
		{when(0, SameRevision, a, Put(0, "b")), ok(0)}, {do(Get(0)), ok(0, b)},
	}
	checkPairs(t, prefix, []pair{
		{"stale consistent read", do(Get(0)), ok(0, b), ok(0, a)},
		{"two winners for one index", when(0, SameRevision, a, Put(0, "c")), &Response{}, ok(0)},
		{"current index does not match", when(0, SameRevision, b, Put(0, "c")), ok(0), &Response{}},
		{"index 0 overwrites", when(0, IsAbsent, Entry{}, Put(0, "c")), &Response{}, ok(0)},
		{"stale index deletes", when(0, SameRevisionOrAbsent, a, Delete(0)), &Response{}, ok(0)},
		{"deleting an absent key fails", when(1, SameRevisionOrAbsent, a, Delete(1)), ok(0), &Response{}},
		{"index changes without a write", do(Get(0)), ok(0, b), ok(0, Entry{Value: "b", Revision: 31})},
	})
}

func TestAnUnknownWriteTakesEffectAtMostOnceAtAnyLaterTime(t *testing.T) {
	unknown := exchange{do(Put(0, "a")), nil}
	absent, present := exchange{do(Get(0)), ok(0, Entry{})}, exchange{do(Get(0)), ok(0, Entry{Value: "a"})}
	deleted := exchange{do(Delete(0)), ok(0)}
	guarded := exchange{when(0, IsPresent, Entry{}, Put(0, "a")), nil}
	for _, test := range []struct {
		name    string
		history []exchange
		legal   bool
	}{
		{"never", []exchange{unknown, absent}, true},
		{"late", []exchange{unknown, absent, deleted, present}, true},
		{"before its call", []exchange{present, unknown}, false},
		{"and is then undone", []exchange{unknown, present, absent}, false},
		{"twice", []exchange{unknown, present, deleted, present}, false},
		{"although its guard fails", []exchange{guarded, present}, false},
	} {
		if isLinearizable(test.history...) != test.legal {
			t.Errorf("a write that takes effect %s: expected legal = %t", test.name, test.legal)
		}
	}
}
