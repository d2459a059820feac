// Package model is the sequential specification that Porcupine checks histories against.
//
// Every call in the three APIs is a special case of one transaction on a small group of keys: if
// all guards hold, run one list of steps, and otherwise run another. For example, a ZooKeeper
// create is "if the key is absent, put it", and a read is a transaction without guards. The APIs
// differ in what they report, so a zero version, revision or reason in a response is not checked.
//
// The model relies on every put in a history having a different value.
package model

import (
	"fmt"

	"github.com/anishathalye/porcupine"
)

// Keys is the number of keys in a group.
const Keys = 3

// Porcupine takes a Request as input and a *Response as output. The response is nil if the outcome
// is unknown. Such an operation must never return, so that Porcupine can place it at any time after
// its call. Placing it after all other operations is equivalent to it never taking effect.
var Porcupine = porcupine.Model{
	Init: func() any { return state{} },
	Step: func(before, input, output any) (bool, any) {
		after := before.(state)
		ok := after.apply(input.(Request), output.(*Response))
		return ok, after
	},
	DescribeOperation: func(input, output any) string { return fmt.Sprintf("%v → %v", input, output) },
}

// state is the state of one group of keys.
type state struct {
	keys [Keys]keyState
	// revision is the highest revision that any response has revealed so far.
	revision int64
}

type keyState struct {
	// The revision of the entry is zero until a response reveals it. The model cannot predict it,
	// because writes to other groups also consume revisions.
	Entry
	// writtenAfter is an exclusive lower bound for the revision of the entry.
	writtenAfter int64
}

func (s state) String() string {
	return fmt.Sprintf("%v at revision %d or later", s.keys, s.revision)
}

// apply executes a request, and returns whether it could have produced the response.
func (s *state) apply(request Request, response *Response) bool {
	reason := s.evaluate(request.If)
	steps := request.Then
	if reason != NoReason {
		steps = request.Else
	}
	if response == nil {
		for _, step := range steps {
			s.write(step, 0, s.revision)
		}
		return true
	}
	return response.Succeeded == (reason == NoReason) &&
		(response.Reason == NoReason || response.Reason == reason) &&
		s.run(steps, response)
}

// evaluate returns the reason why the first failing guard fails, or NoReason if they all hold.
func (s *state) evaluate(guards []Guard) Reason {
	for _, guard := range guards {
		switch entry := s.keys[guard.Key].Entry; {
		case guard.holds(entry):
		case !entry.Exists():
			return KeyMissing
		case guard.Test == IsAbsent:
			return KeyExists
		default:
			return KeyChanged
		}
	}
	return NoReason
}

// run executes the steps of an acknowledged request, and returns whether the response matches.
func (s *state) run(steps []Step, response *Response) bool {
	before, reads, changed := s.revision, response.Reads, false
	for _, step := range steps {
		if step.Verb != VerbGet {
			changed = s.write(step, response.Revision, before) || changed
			continue
		}
		if len(reads) == 0 || !s.read(step.Key, reads[0]) {
			return false
		}
		reads = reads[1:]
	}
	return len(reads) == 0 && s.advance(response.Revision, changed && response.Revision == before)
}

// write executes a put or delete, and returns whether it changed anything.
func (s *state) write(step Step, revision, after int64) bool {
	key := &s.keys[step.Key]
	switch {
	case step.Verb == VerbPut:
		*key = keyState{Entry{step.Value, key.Version + 1, revision}, after}
	case step.Verb == VerbDelete && key.Exists():
		*key = keyState{}
	default:
		return false
	}
	return true
}

// read returns whether a client could have seen this entry, and learns the key's revision from it.
func (s *state) read(index int, seen Entry) bool {
	key := &s.keys[index]
	if seen.Value != key.Value || (seen.Version != 0 && seen.Version != key.Version) {
		return false
	}
	if key.Revision == 0 && seen.Revision > key.writtenAfter {
		key.Revision = seen.Revision
		s.revision = max(s.revision, seen.Revision)
	}
	return seen.Revision == 0 || seen.Revision == key.Revision
}

// advance returns whether a response could have reported this revision for the store. Revisions
// never decrease, and a change must not reuse one.
func (s *state) advance(revision int64, reused bool) bool {
	if revision == 0 {
		return true
	}
	ok := revision >= s.revision && !reused
	s.revision = revision
	return ok
}
