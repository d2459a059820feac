// Package history records what the clients observe, and checks it with Porcupine.
package history

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"linearizability/model"
)

// The cost of a check is exponential in the number of concurrent writes, and a write with an
// unknown outcome is concurrent with everything after it. Writers therefore keep moving on to fresh
// groups of keys. Linearizability is compositional, and no request spans groups, so each group can
// be checked on its own.
const (
	// A group is closed to further writes when it reaches either of these limits.
	maxWrites, maxUnknownWrites = 100, 3
	// maxConcurrentWrites limits the writes that are in flight or have an unknown outcome.
	maxConcurrentWrites = 8
)

var epoch = time.Now()

// Now returns the time on the monotonic clock that all operations are measured with.
func Now() time.Duration { return time.Since(epoch) }

// An Outcome is what a client knows about the effect of an operation.
type Outcome string

const (
	Acknowledged Outcome = "acknowledged"
	// Unknown operations may take effect at any time after their call, or never.
	Unknown Outcome = "unknown"
	// Rejected operations are promised to have no effect. They are hidden from Porcupine, so it
	// finds no explanation for a read that shows the promise to be broken.
	Rejected Outcome = "rejected"
)

// An Operation is one call by one client.
type Operation struct {
	Client       int
	Node         string
	Name         string
	Call, Return time.Duration
	Request      model.Request
	Outcome      Outcome
	// Response is nil unless the operation was acknowledged.
	Response *model.Response `json:",omitempty"`
	Error    string          `json:",omitempty"`
}

// Stored returns whether the operation is known to have put a value.
func (op Operation) Stored() bool {
	isPut := func(step model.Step) bool { return step.Verb == model.VerbPut }
	return op.Outcome == Acknowledged && slices.ContainsFunc(op.Request.Branch(op.Response), isPut)
}

// A History holds the operations on one group of keys.
type History struct {
	Group      string
	Operations []Operation

	writes, writesInFlight, unknownWrites int
}

// A Recorder assigns the operations of one workload to histories. It is safe for concurrent use.
type Recorder struct {
	mu  sync.Mutex
	all []*History
	// open holds the histories that accept writes.
	open []*History
	// lastStored is the history with the most recently acknowledged put.
	lastStored *History
	stored     int
}

// NewRecorder returns a recorder that spreads writes over the given number of groups at a time.
func NewRecorder(groups int) *Recorder {
	r := &Recorder{}
	for range groups {
		r.open = append(r.open, r.create())
	}
	r.lastStored = r.open[0]
	return r
}

func (r *Recorder) create() *History {
	h := &History{Group: fmt.Sprintf("g%d", len(r.all))}
	r.all = append(r.all, h)
	return h
}

// BeginWrite admits one write to a history, and the caller must record that write. It returns nil if
// too many writes are in flight.
func (r *Recorder) BeginWrite(rng *rand.Rand) *History {
	r.mu.Lock()
	defer r.mu.Unlock()
	slot := rng.IntN(len(r.open))
	if h := r.open[slot]; h.writes >= maxWrites || h.unknownWrites >= maxUnknownWrites {
		r.open[slot] = r.create()
	}
	h := r.open[slot]
	if h.writesInFlight+h.unknownWrites >= maxConcurrentWrites {
		return nil
	}
	h.writes++
	h.writesInFlight++
	return h
}

// PickForRead usually returns the history that changed last, because a stale read is most likely to
// show there. Otherwise it returns any history, to notice if old data is lost or changes.
func (r *Recorder) PickForRead(rng *rand.Rand) *History {
	r.mu.Lock()
	defer r.mu.Unlock()
	if rng.IntN(5) > 0 {
		return r.lastStored
	}
	return r.all[rng.IntN(len(r.all))]
}

// Record adds a finished operation to a history.
func (r *Recorder) Record(h *History, op Operation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	h.Operations = append(h.Operations, op)
	if op.Request.IsWrite() {
		h.writesInFlight--
		if op.Outcome == Unknown {
			h.unknownWrites++
		}
	}
	if op.Stored() {
		r.lastStored = h
		r.stored++
	}
}

// Stored returns the number of operations that are known to have put a value.
func (r *Recorder) Stored() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.stored
}

// Histories returns all histories. Do not read their operations until the clients have stopped.
func (r *Recorder) Histories() []*History {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.all)
}

// Snapshot returns copies of the histories that can be checked while the clients are running. It
// skips those with a write in flight, because a read may already have returned that write's value.
func (r *Recorder) Snapshot() (copies []*History) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, h := range r.all {
		if h.writesInFlight == 0 {
			copies = append(copies, &History{Group: h.Group, Operations: slices.Clone(h.Operations)})
		}
	}
	return copies
}
