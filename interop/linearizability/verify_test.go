package main

import (
	"slices"
	"testing"
	"time"

	"linearizability/history"
	"linearizability/model"
)

func acknowledged(name string, succeeded bool, call, end time.Duration) history.Operation {
	return history.Operation{
		Node: "n1", Name: name, Call: call, Return: end, Outcome: history.Acknowledged,
		Request:  model.Request{Then: []model.Step{model.Put(0, "a")}},
		Response: &model.Response{Succeeded: succeeded},
	}
}

func TestAVacuousWorkloadFails(t *testing.T) {
	puts := slices.Repeat([]history.Operation{acknowledged("put", true, 0, 1)}, minAcknowledged)
	enough := append(slices.Clone(puts), acknowledged("cas", false, 0, 1))
	if err := count(enough).checkCoverage([]string{"put"}); err != nil {
		t.Error(err)
	}
	for name, err := range map[string]error{
		"too few operations":          count(enough[minAcknowledged/2:]).checkCoverage([]string{"put"}),
		"a call that never succeeded": count(enough).checkCoverage([]string{"put", "cas"}),
		"no contention":               count(puts).checkCoverage([]string{"put"}),
	} {
		if err == nil {
			t.Errorf("a workload with %s passed", name)
		}
	}
}

func TestAnIsolatedNodeMustBeUsedAndMustNotAcknowledgeWrites(t *testing.T) {
	for _, test := range []struct {
		name      string
		call, end time.Duration
		ok        bool
	}{
		{"a write that began before the partition", 5, 15, true},
		{"a write that ended after the partition", 15, 25, true},
		{"a write during the partition", 12, 18, false},
		{"no call during the partition", 1, 2, false},
	} {
		ops := []history.Operation{acknowledged("put", true, test.call, test.end)}
		if err := checkIsolations([]isolation{{"n1", 10, 20}}, ops); (err == nil) != test.ok {
			t.Errorf("%s: got %v", test.name, err)
		}
	}
}
