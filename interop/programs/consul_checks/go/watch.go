// Runs one watch plan of each type that covers keys, the catalog, health checks or events.
package main

import (
	"encoding/base64"
	"encoding/json"
	"log"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/consul/api"
	"github.com/hashicorp/consul/api/watch"
	"github.com/hashicorp/go-hclog"
)

var plans = []map[string]any{
	{"type": "key", "key": "go/watched/key"},
	{"type": "keyprefix", "prefix": "go/watched/"},
	{"type": "services"},
	{"type": "nodes"},
	{"type": "service", "service": "go"},
	{"type": "checks", "service": "go"},
	{"type": "event", "name": "go"},
}

// A plan logs errors and retries instead of returning them, so any log output counts as a failure.
type failingLog struct{}

func (failingLog) Write(line []byte) (int, error) {
	log.Panicf("a watch plan has seen an error: %s", line)
	return 0, nil
}

// Starts a plan, and returns a value that always holds its latest result as JSON.
func start(client *api.Client, parameters map[string]any) *atomic.Value {
	var latest atomic.Value
	latest.Store("")
	plan := must(watch.Parse(parameters))
	plan.Handler = func(_ uint64, result any) { latest.Store(string(must(json.Marshal(result)))) }
	logger := hclog.New(&hclog.LoggerOptions{Output: failingLog{}})
	go func() { succeed(plan.RunWithClientAndHclog(client, logger)) }()
	return &latest
}

// Makes changes that cause word to appear in the result of every plan.
func publish(client *api.Client, word string) {
	must(client.KV().Put(&api.KVPair{Key: "go/watched/key", Value: []byte(word)}, nil))
	service := api.AgentServiceRegistration{Name: "go", Tags: []string{word}, Check: &api.AgentServiceCheck{TTL: "1h"}}
	succeed(client.Agent().ServiceRegister(&service))
	succeed(client.Agent().UpdateTTL("service:go", word, api.HealthPassing))
	node := api.CatalogRegistration{Node: "external", Address: "192.0.2.1", NodeMeta: map[string]string{"word": word}}
	must(client.Catalog().Register(&node, nil))
	_, _, err := client.Event().Fire(&api.UserEvent{Name: "go", Payload: []byte(word)}, nil)
	succeed(err)
}

func watchPlans(client *api.Client) func() {
	results := map[string]*atomic.Value{}
	for _, parameters := range plans {
		kind := parameters["type"].(string)
		results[kind] = start(client, parameters)
	}
	change := func(word string) {
		publish(client, word)
		encoded := base64.StdEncoding.EncodeToString([]byte(word))
		for kind, latest := range results {
			waitFor(word+" in the plan of type "+kind, func() bool {
				result := latest.Load().(string)
				return strings.Contains(result, word) || strings.Contains(result, encoded)
			})
		}
	}
	change("before-the-kill")
	return func() {
		change("after-the-kill")
		succeed(client.Agent().ServiceDeregister("go"))
		must(client.Catalog().Deregister(&api.CatalogDeregistration{Node: "external"}, nil))
	}
}
