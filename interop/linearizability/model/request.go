package model

import (
	"fmt"
	"slices"
)

// An Entry is the content of a key. The zero Entry means that the key does not exist.
type Entry struct {
	Value string
	// Version is the number of puts since the key was created, including the one that created it.
	Version int64
	// Revision identifies the last put: the mod revision in etcd, the mzxid in ZooKeeper and the
	// modify index in Consul.
	Revision int64
}

// Exists returns whether the key exists. Clients never write empty values.
func (e Entry) Exists() bool { return e.Value != "" }

func (e Entry) String() string {
	if !e.Exists() {
		return "absent"
	}
	return fmt.Sprintf("%s(v%d r%d)", e.Value, e.Version, e.Revision)
}

// A Request is a transaction on one group of keys.
type Request struct {
	If         []Guard
	Then, Else []Step
}

// IsWrite returns whether either branch can change a key.
func (r Request) IsWrite() bool {
	writes := func(step Step) bool { return step.Verb != VerbGet }
	return slices.ContainsFunc(r.Then, writes) || slices.ContainsFunc(r.Else, writes)
}

// Branch returns the steps that ran according to the response.
func (r Request) Branch(response *Response) []Step {
	if response.Succeeded {
		return r.Then
	}
	return r.Else
}

func (r Request) String() string {
	if len(r.If) == 0 {
		return fmt.Sprint(r.Then)
	}
	return fmt.Sprintf("if %v then %v else %v", r.If, r.Then, r.Else)
}

// A Guard compares a key with an entry that the client read earlier.
type Guard struct {
	Key  int
	Test Test
	Seen Entry
}

// A Test is the comparison that a guard makes.
type Test string

const (
	IsAbsent     Test = "is absent"
	IsPresent    Test = "is present"
	SameValue    Test = "has the value of"
	SameVersion  Test = "has the version of"
	SameRevision Test = "has the revision of"
	// SameRevisionOrAbsent is the test in a Consul check-and-delete, which succeeds if the key is
	// already gone.
	SameRevisionOrAbsent Test = "is absent or has the revision of"
)

// holds evaluates the guard. The revision of the current entry may not be known yet, so revisions
// are compared by proxy: each put to a key has its own value and its own revision, so the revisions
// are equal exactly if the values are.
func (g Guard) holds(current Entry) bool {
	switch g.Test {
	case IsAbsent:
		return !current.Exists()
	case IsPresent:
		return current.Exists()
	case SameVersion:
		return current.Exists() && current.Version == g.Seen.Version
	case SameValue, SameRevision:
		return current.Exists() && current.Value == g.Seen.Value
	case SameRevisionOrAbsent:
		return !current.Exists() || current.Value == g.Seen.Value
	}
	panic("unknown test: " + g.Test)
}

func (g Guard) String() string {
	if g.Test == IsAbsent || g.Test == IsPresent {
		return fmt.Sprintf("k%d %s", g.Key, g.Test)
	}
	return fmt.Sprintf("k%d %s %v", g.Key, g.Test, g.Seen)
}

// A Step reads or writes one key. It sees the effects of earlier steps in the same request.
type Step struct {
	Verb  Verb
	Key   int
	Value string `json:",omitempty"`
}

// A Verb is the action of a step.
type Verb string

const (
	VerbGet    Verb = "get"
	VerbPut    Verb = "put"
	VerbDelete Verb = "delete"
)

// Get returns a step that reads a key.
func Get(key int) Step { return Step{Verb: VerbGet, Key: key} }

// Put returns a step that creates or overwrites a key.
func Put(key int, value string) Step { return Step{Verb: VerbPut, Key: key, Value: value} }

// Delete returns a step that deletes a key if it exists.
func Delete(key int) Step { return Step{Verb: VerbDelete, Key: key} }

func (s Step) String() string {
	if s.Verb == VerbPut {
		return fmt.Sprintf("put(k%d, %s)", s.Key, s.Value)
	}
	return fmt.Sprintf("%s(k%d)", s.Verb, s.Key)
}

// A Response is what the client learned from an acknowledged request.
type Response struct {
	// Succeeded is true if all guards held.
	Succeeded bool
	// Reason explains the first guard that failed. Only ZooKeeper reports it.
	Reason Reason `json:",omitempty"`
	// Reads has one entry for each get in the branch that ran.
	Reads []Entry `json:",omitempty"`
	// Revision is the revision of the store after the request. Only etcd reports it.
	Revision int64 `json:",omitempty"`
}

// A Reason explains why a guard failed.
type Reason string

const (
	NoReason   Reason = ""
	KeyMissing Reason = "missing"
	KeyExists  Reason = "exists"
	KeyChanged Reason = "changed"
)

func (r *Response) String() string {
	switch {
	case r == nil:
		return "unknown"
	case r.Succeeded:
		return fmt.Sprintf("ok %v r%d", r.Reads, r.Revision)
	default:
		return fmt.Sprintf("failed %s %v r%d", r.Reason, r.Reads, r.Revision)
	}
}
