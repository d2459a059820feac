// Tests go-zookeeper with two sessions. See `Ensemble.run_client` in ../servers.py for the arguments.
package main

import (
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
)

const sessionTimeout = 10 * time.Second

var open = zk.WorldACL(zk.PermAll)

func must[T any](value T, err error) T {
	check(err == nil, err)
	return value
}

func check(holds bool, problem any) {
	if !holds {
		log.Panic(problem)
	}
}

func expect(events <-chan zk.Event, kind zk.EventType) {
	event := <-events
	check(event.Type == kind, event)
}

func connect(hosts []string) *zk.Conn {
	connection, _, err := zk.Connect(hosts, sessionTimeout)
	return must(connection, err)
}

func operate(client *zk.Conn) {
	must(client.Create("/go", nil, 0, open))
	_, _, children, err := client.ChildrenW("/go")
	check(err == nil, err)
	name := must(client.Create("/go/s-", nil, zk.FlagEphemeralSequential, open))
	check(name == "/go/s-0000000000", name)
	expect(children, zk.EventNodeChildrenChanged)
	must(client.CreateContainer("/go/container", nil, zk.FlagContainer, open))
	must(client.CreateTTL("/go/ttl", nil, zk.FlagTTL, open, time.Hour))
	must(client.Multi(
		&zk.SetDataRequest{Path: "/go", Data: []byte("one"), Version: 0},
		&zk.DeleteRequest{Path: name, Version: -1},
	))
	_, err = client.Set("/go", nil, 0)
	check(err == zk.ErrBadVersion, err)
	must(client.SetACL("/go/ttl", zk.DigestACL(zk.PermAll, "user", "password"), 0))
	_, _, err = client.Get("/go/ttl")
	check(err == zk.ErrNoAuth, err)
	check(client.AddAuth("digest", []byte("user:password")) == nil, "the login has failed")
}

func outliveLeader(client, other *zk.Conn, killed string) {
	lock, session := zk.NewLock(client, "/go/lock", open), client.SessionID()
	check(lock.Lock() == nil, "the lock is not free")
	_, _, changes, err := client.GetW("/go")
	check(err == nil, err)
	fmt.Println("kill the leader")
	for _, err := os.Stat(killed); err != nil; _, err = os.Stat(killed) {
		time.Sleep(100 * time.Millisecond)
	}
	// Wait long enough for the session to expire if it was not resumed.
	time.Sleep(sessionTimeout * 3 / 2)
	check(client.SessionID() == session, "the session has changed")
	must(other.Set("/go", []byte("two"), 1))
	expect(changes, zk.EventNodeDataChanged)
	// This only succeeds if the client authenticated again after reconnecting.
	must(client.Set("/go/ttl", nil, 0))
	check(lock.Unlock() == nil, "the lock is lost")
	check(zk.NewLock(other, "/go/lock", open).Lock() == nil, "the lock has not passed on")
}

func main() {
	hosts := strings.Split(os.Args[1], ",")
	// The client shuffles its host list, so reconnect until it picks the leader.
	client := connect(hosts)
	for must(client.Sync("/")); client.Server() != hosts[0]; must(client.Sync("/")) {
		client.Close()
		client = connect(hosts)
	}
	operate(client)
	outliveLeader(client, connect(hosts[1:]), os.Args[2])
}
