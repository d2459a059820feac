// Lock acquires a lock, reads a line from standard input, and stores it under the key "report",
// provided that it still holds the lock.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"trimaran/examples/cluster"
)

func main() {
	client, err := cluster.Connect()
	if err != nil {
		log.Fatal(err)
	}
	if err := run(context.Background(), client); err != nil {
		log.Fatal(err)
	}
}

var errLockLost = errors.New("the lock was lost")

func run(ctx context.Context, client *clientv3.Client) error {
	lease, err := cluster.Retry(ctx, func(ctx context.Context) (*clientv3.LeaseGrantResponse, error) {
		return client.Grant(ctx, 10)
	})
	if err != nil {
		return err
	}
	// The session renews the lease. Closing it revokes the lease, which releases the lock.
	session, err := concurrency.NewSession(client, concurrency.WithLease(lease.ID))
	if err != nil {
		return err
	}
	defer session.Close()

	// The session's context is cancelled if the lease is lost, which ends the wait.
	mutex := concurrency.NewMutex(session, "locks/report")
	for err := mutex.Lock(session.Ctx()); err != nil; err = mutex.Lock(session.Ctx()) {
		if !cluster.IsTransient(err) {
			return err
		}
		time.Sleep(500 * time.Millisecond)
	}

	// The fencing token is the revision at which the lock's key was created.
	own, err := cluster.Retry(ctx, func(ctx context.Context) (*clientv3.GetResponse, error) {
		return client.Get(ctx, mutex.Key())
	})
	if err != nil {
		return err
	}
	if len(own.Kvs) == 0 {
		return errLockLost
	}
	token := own.Kvs[0].CreateRevision
	fmt.Println("acquired the lock with token", token)

	report, err := readReport() // The lock can expire during this step.
	if err != nil {
		return err
	}

	// The cluster checks the token and writes the report in one atomic step.
	held := clientv3.Compare(clientv3.CreateRevision(mutex.Key()), "=", token)
	response, err := cluster.Retry(ctx, func(ctx context.Context) (*clientv3.TxnResponse, error) {
		return client.Txn(ctx).If(held).Then(clientv3.OpPut("report", report)).Commit()
	})
	if err != nil {
		return err
	}
	if !response.Succeeded {
		return errLockLost
	}
	fmt.Println("wrote the report")
	return nil
}

func readReport() (string, error) {
	fmt.Println("type the report and press Enter")
	input := bufio.NewScanner(os.Stdin)
	input.Scan()
	return input.Text(), input.Err()
}
