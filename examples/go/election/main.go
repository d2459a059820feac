// Election campaigns under the name given as its argument. While it is the leader, it updates the
// key "scheduler-status" once a second. Ctrl-C makes it resign.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"trimaran/examples/cluster"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: election NAME")
	}
	client, err := cluster.Connect()
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	run(ctx, client, os.Args[1])
}

// ANCHOR: election

// run campaigns again, with a new lease, whenever a campaign or a term ends.
func run(ctx context.Context, client *clientv3.Client, name string) {
	for {
		err := campaignAndLead(ctx, client, name)
		if ctx.Err() != nil {
			return
		}
		fmt.Println("not the leader:", err)
		time.Sleep(time.Second)
	}
}

func campaignAndLead(ctx context.Context, client *clientv3.Client, name string) error {
	lease, err := cluster.Retry(ctx, func(ctx context.Context) (*clientv3.LeaseGrantResponse, error) {
		return client.Grant(ctx, 10)
	})
	if err != nil {
		return err
	}
	session, err := concurrency.NewSession(client, concurrency.WithLease(lease.ID))
	if err != nil {
		return err
	}
	// Revoking the lease lets the next candidate take over without waiting for the TTL.
	defer session.Close()

	// Stop campaigning or working as soon as the lease is lost.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(session.Ctx(), cancel)

	election := concurrency.NewElection(session, "scheduler")
	if err := election.Campaign(ctx, name); err != nil {
		return err
	}
	fmt.Println("elected with token", election.Rev())

	// A leader may have been replaced without knowing it yet, so every write checks the token.
	leading := clientv3.Compare(clientv3.CreateRevision(election.Key()), "=", election.Rev())
	update := clientv3.OpPut("scheduler-status", fmt.Sprintf("%s %d", name, election.Rev()))
	for {
		response, err := cluster.Retry(ctx, func(ctx context.Context) (*clientv3.TxnResponse, error) {
			return client.Txn(ctx).If(leading).Then(update).Commit()
		})
		if err != nil {
			return err
		}
		if !response.Succeeded {
			return errors.New("the lease has expired")
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// ANCHOR_END: election
