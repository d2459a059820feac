package workload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"time"

	"github.com/go-zookeeper/zk"

	"linearizability/cluster"
	"linearizability/model"
)

var zooKeeperCalls = []string{"sync-get", "create", "set", "set-version", "delete-version", "multi"}

// sessionTimeout also bounds each call, because the client has no request timeouts. It drops the
// connection after two thirds of this time without a response, and never resends a request.
const sessionTimeout = 4 * time.Second

const anyVersion = -1

var openACL = zk.WorldACL(zk.PermAll)

type zooKeeperClient struct{ conn *zk.Conn }

func connectZooKeeper(node *cluster.Node) (client, error) {
	conn, _, err := zk.Connect([]string{node.ZooKeeperAddr}, sessionTimeout, zk.WithLogger(log.New(io.Discard, "", 0)))
	return zooKeeperClient{conn}, err
}

func (c zooKeeperClient) close() { c.conn.Close() }

func znode(group string, key int) string { return fmt.Sprintf("/%s-%d", group, key) }

// readKey records a sync and the following read as one operation, because ZooKeeper serves reads
// locally and only the pair is linearizable.
func (c zooKeeperClient) readKey(group string, key int) call {
	return call{"sync-get", model.Request{Then: steps(model.Get(key))}, func(context.Context) (*model.Response, error) {
		session := c.conn.SessionID()
		if _, err := c.conn.Sync(znode(group, key)); err != nil {
			return nil, err
		}
		data, stat, err := c.conn.Get(znode(group, key))
		switch {
		case session == 0 || session != c.conn.SessionID():
			// The client replaces an expired session automatically, and a sync in the old session
			// guarantees nothing about reads in the new one.
			return nil, zk.ErrSessionExpired
		case errors.Is(err, zk.ErrNoNode):
			return zooKeeperResponse(nil, model.Entry{})
		case err != nil:
			return nil, err
		}
		return zooKeeperResponse(nil, zooKeeperEntry(string(data), stat))
	}}
}

// readGroup reads the znodes one by one, because this client has no atomic read of several znodes.
func (c zooKeeperClient) readGroup(group string) (calls []call) {
	for key := range model.Keys {
		calls = append(calls, c.readKey(group, key))
	}
	return calls
}

func (c zooKeeperClient) write(w write) call {
	guard := w.unchanged(w.key, model.SameVersion)
	switch n := w.rng.IntN(10); {
	case n < 2:
		return c.set("set", w.group, model.Guard{Key: w.key, Test: model.IsPresent}, newValue())
	case n < 5:
		return c.multi(w.group, guard, w.unchanged(w.other, model.SameVersion))
	case guard.Test == model.IsAbsent:
		return c.create(w.group, guard, newValue())
	case n < 8:
		return c.set("set-version", w.group, guard, newValue())
	default:
		return c.delete(w.group, guard)
	}
}

func (c zooKeeperClient) create(group string, guard model.Guard, value string) call {
	request := model.Request{If: guards(guard), Then: steps(model.Put(guard.Key, value))}
	return call{"create", request, func(context.Context) (*model.Response, error) {
		_, err := c.conn.Create(znode(group, guard.Key), []byte(value), zk.FlagPersistent, openACL)
		return zooKeeperResponse(err)
	}}
}

// set describes the stat in the response as a read that follows the put.
func (c zooKeeperClient) set(name, group string, guard model.Guard, value string) call {
	request := model.Request{If: guards(guard), Then: steps(model.Put(guard.Key, value), model.Get(guard.Key))}
	return call{name, request, func(context.Context) (*model.Response, error) {
		stat, err := c.conn.Set(znode(group, guard.Key), []byte(value), expectedVersion(guard))
		if err != nil {
			return zooKeeperResponse(err)
		}
		return zooKeeperResponse(nil, zooKeeperEntry(value, stat))
	}}
}

func (c zooKeeperClient) delete(group string, guard model.Guard) call {
	request := model.Request{If: guards(guard), Then: steps(model.Delete(guard.Key))}
	return call{"delete-version", request, func(context.Context) (*model.Response, error) {
		return zooKeeperResponse(c.conn.Delete(znode(group, guard.Key), expectedVersion(guard)))
	}}
}

// multi creates or updates several znodes. If a later guard fails, the earlier writes must be undone.
func (c zooKeeperClient) multi(group string, guards ...model.Guard) call {
	request := model.Request{If: guards}
	var ops []any
	for _, guard := range guards {
		path, value := znode(group, guard.Key), newValue()
		request.Then = append(request.Then, model.Put(guard.Key, value))
		if guard.Test == model.IsAbsent {
			ops = append(ops, &zk.CreateRequest{Path: path, Data: []byte(value), Acl: openACL})
		} else {
			ops = append(ops, &zk.SetDataRequest{Path: path, Data: []byte(value), Version: expectedVersion(guard)})
		}
	}
	return call{"multi", request, func(context.Context) (*model.Response, error) {
		_, err := c.conn.Multi(ops...)
		return zooKeeperResponse(err)
	}}
}

// ZooKeeper counts versions from 0, and the model counts them from 1.
func zooKeeperEntry(value string, stat *zk.Stat) model.Entry {
	return model.Entry{Value: value, Version: int64(stat.Version) + 1, Revision: stat.Mzxid}
}

func expectedVersion(guard model.Guard) int32 {
	if guard.Test == model.IsPresent {
		return anyVersion
	}
	return int32(guard.Seen.Version - 1)
}

// zooKeeperResponse separates the errors that are results from those that are failures of the call.
func zooKeeperResponse(err error, reads ...model.Entry) (*model.Response, error) {
	switch {
	case err == nil:
		return &model.Response{Succeeded: true, Reads: reads}, nil
	case errors.Is(err, zk.ErrNoNode):
		return &model.Response{Reason: model.KeyMissing}, nil
	case errors.Is(err, zk.ErrNodeExists):
		return &model.Response{Reason: model.KeyExists}, nil
	case errors.Is(err, zk.ErrBadVersion):
		return &model.Response{Reason: model.KeyChanged}, nil
	case errors.Is(err, zk.ErrNoServer):
		// The client only returns this error for requests that it has not sent.
		return nil, fmt.Errorf("%w: %v", errRejected, err)
	}
	return nil, err
}
