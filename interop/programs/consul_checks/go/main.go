// Tests locks, semaphores, transactions and watch plans with the Consul Go client, which does not retry by default.
//
// Once all of them are active, it prints "kill the leader" and waits until the file named by its argument exists.
package main

import (
	"fmt"
	"log"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/consul/api"
)

// A scenario runs its setup before the leader is killed, and returns a function that checks the outcome afterwards.
type scenario func(*api.Client) (after func())

func main() {
	log.SetFlags(log.Lmicroseconds | log.Lshortfile)
	client := must(api.NewClient(api.DefaultConfig()))
	var checks []func()
	for _, begin := range []scenario{watchPlans, lock, semaphore, counter} {
		checks = append(checks, begin(client))
	}
	fmt.Println("kill the leader")
	waitFor("the leader to be killed", func() bool { _, err := os.Stat(os.Args[1]); return err == nil })
	for _, after := range checks {
		after()
	}
}

func check(holds bool, format string, values ...any) {
	if !holds {
		log.Panicf(format, values...)
	}
}

func succeed(err error) { check(err == nil, "%v", err) }

func must[T any](value T, err error) T {
	succeed(err)
	return value
}

func waitFor(what string, holds func() bool) {
	for deadline := time.Now().Add(2 * time.Minute); !holds(); time.Sleep(50 * time.Millisecond) {
		check(time.Now().Before(deadline), "timed out waiting for %s", what)
	}
}

func isClosed(channel <-chan struct{}) bool {
	select {
	case <-channel:
		return true
	default:
		return false
	}
}

// Starts a contender in the background, and returns a channel that is closed once it has acquired the lock or slot.
func contend(acquire func(<-chan struct{}) (<-chan struct{}, error)) <-chan struct{} {
	acquired := make(chan struct{})
	go func() {
		must(acquire(nil))
		close(acquired)
	}()
	return acquired
}

func lock(client *api.Client) func() {
	holder, waiter := must(client.LockKey("go/lock")), must(client.LockKey("go/lock"))
	lost := must(holder.Lock(nil))
	acquired := contend(waiter.Lock)
	return func() {
		check(!isClosed(lost), "the holder has lost the lock")
		check(!isClosed(acquired), "the lock has two holders")
		succeed(holder.Unlock())
		waitFor("the lock to pass on", func() bool { return isClosed(acquired) })
		succeed(waiter.Unlock())
		succeed(waiter.Destroy())
	}
}

func semaphore(client *api.Client) func() {
	open := func() *api.Semaphore { return must(client.SemaphorePrefix("go/semaphore", 2)) }
	first, second, waiter := open(), open(), open()
	firstLost, secondLost := must(first.Acquire(nil)), must(second.Acquire(nil))
	acquired := contend(waiter.Acquire)
	return func() {
		check(!isClosed(firstLost) && !isClosed(secondLost), "a holder has lost its slot")
		check(!isClosed(acquired), "a semaphore of two has three holders")
		succeed(first.Release())
		waitFor("the slot to pass on", func() bool { return isClosed(acquired) })
		succeed(second.Release())
		succeed(waiter.Release())
		succeed(waiter.Destroy())
	}
}

// Three workers increment a key under a lock, so that requests are in flight when the leader dies.
func counter(client *api.Client) func() {
	var increments atomic.Int64
	var done atomic.Bool
	var workers sync.WaitGroup
	must(client.KV().Put(&api.KVPair{Key: "go/counter", Value: []byte("0")}, nil))
	for range 3 {
		workers.Go(func() {
			for !done.Load() {
				increment(client)
				increments.Add(1)
			}
		})
	}
	advance := func() {
		goal := increments.Load() + 10
		waitFor("ten more increments", func() bool { return increments.Load() >= goal })
	}
	advance()
	return func() {
		advance()
		done.Store(true)
		workers.Wait()
		value, _ := readCounter(client)
		check(value == increments.Load(), "the counter is %d after %d increments", value, increments.Load())
	}
}

func readCounter(client *api.Client) (value int64, index uint64) {
	pair, _, err := client.KV().Get("go/counter", nil)
	succeed(err)
	return must(strconv.ParseInt(string(pair.Value), 10, 64)), pair.ModifyIndex
}

func increment(client *api.Client) {
	lock := must(client.LockKey("go/counter.lock"))
	must(lock.Lock(nil))
	value, index := readCounter(client)
	next := &api.KVTxnOp{Verb: api.KVCAS, Key: "go/counter", Value: fmt.Append(nil, value+1), Index: index}
	// The second transaction uses a stale index and must fail.
	for _, expected := range []bool{true, false} {
		committed, response, _, err := client.Txn().Txn(api.TxnOps{{KV: next}}, nil)
		succeed(err)
		check(committed == expected, "a transaction under the lock has the result %v: %v", committed, response.Errors)
	}
	succeed(lock.Unlock())
}
