package history

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/anishathalye/porcupine"

	"linearizability/model"
)

var (
	// ErrViolation means that a history is not linearizable.
	ErrViolation = errors.New("not linearizable")
	// ErrTimeout means that Porcupine reached no verdict. Illegal histories take the longest to
	// check, so this must not be treated as a pass.
	ErrTimeout = errors.New("the checker timed out")
)

// Check returns nil if the history is linearizable, and otherwise ErrViolation or ErrTimeout.
func (h *History) Check(timeout time.Duration) error {
	switch porcupine.CheckOperationsTimeout(model.Porcupine, h.forPorcupine(), timeout) {
	case porcupine.Ok:
		return nil
	case porcupine.Illegal:
		return ErrViolation
	default:
		return ErrTimeout
	}
}

// Save writes the history to base.json, and Porcupine's visualisation of it to base.html.
func (h *History) Save(base string, timeout time.Duration) error {
	text, err := json.MarshalIndent(h, "", " ")
	if err != nil {
		return err
	}
	_, info := porcupine.CheckOperationsVerbose(model.Porcupine, h.forPorcupine(), timeout)
	return errors.Join(
		os.WriteFile(base+".json", text, 0o644),
		porcupine.VisualizePath(model.Porcupine, info, base+".html"),
	)
}

// forPorcupine returns the operations that had an effect or a result, or may have had an effect.
func (h *History) forPorcupine() []porcupine.Operation {
	var end time.Duration
	for _, op := range h.Operations {
		end = max(end, op.Return+1)
	}
	var ops []porcupine.Operation
	rows := rows{}
	for i, op := range h.Operations {
		switch {
		case op.Outcome == Acknowledged:
			ops = append(ops, op.forPorcupine(rows.of(op.Client), op.Return))
		case op.Outcome == Unknown && op.Request.IsWrite():
			// The write overlaps its client's later operations, so it needs a row of its own.
			ops = append(ops, op.forPorcupine(rows.of(-1-i), end))
		}
	}
	return ops
}

func (op Operation) forPorcupine(row int, end time.Duration) porcupine.Operation {
	return porcupine.Operation{
		ClientId: row,
		Input:    op.Request,
		Call:     int64(op.Call),
		Output:   op.Response,
		Return:   int64(end),
		Metadata: fmt.Sprintf("%s on %s at %v %s", op.Name, op.Node, op.Call, op.Error),
	}
}

// rows assigns consecutive rows of the visualisation to clients.
type rows map[int]int

func (r rows) of(client int) int {
	if _, ok := r[client]; !ok {
		r[client] = len(r)
	}
	return r[client]
}
