// Shards reads lines of the form "CUSTOMER ORDER" from standard input, and records each order
// exactly once in the sharded keyspace "shop". At the end, it prints each customer's order count.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"trimaran/examples/cluster"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	client, err := cluster.Connect(inKeyspace("shop")...)
	if err != nil {
		return err
	}
	defer client.Close()

	input := bufio.NewScanner(os.Stdin)
	for input.Scan() {
		customer, order, ok := strings.Cut(input.Text(), " ")
		if !ok {
			return fmt.Errorf("expected CUSTOMER ORDER, got %q", input.Text())
		}
		if err := record(ctx, client, customer, order); err != nil {
			return err
		}
		fmt.Println("recorded", customer, order)
	}
	if err := input.Err(); err != nil {
		return err
	}

	// This range spans all shards, so it is not a snapshot of a single point in time.
	all, err := cluster.Retry(ctx, func(ctx context.Context) (*clientv3.GetResponse, error) {
		return client.Get(ctx, "customers/", clientv3.WithPrefix())
	})
	if err != nil {
		return err
	}
	for _, kv := range all.Kvs {
		if strings.HasSuffix(string(kv.Key), "/count") {
			fmt.Printf("%s=%s\n", kv.Key, kv.Value)
		}
	}
	return nil
}

// ANCHOR: shards

// inKeyspace returns dial options that send every call to the given keyspace, including the
// client's background calls, such as lease renewals.
func inKeyspace(name string) []grpc.DialOption {
	named := func(ctx context.Context) context.Context {
		return metadata.AppendToOutgoingContext(ctx, "trimaran-keyspace", name)
	}
	return []grpc.DialOption{
		grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, request, reply any,
			conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			return invoke(named(ctx), method, request, reply, conn, opts...)
		}),
		grpc.WithChainStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc,
			conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			return open(named(ctx), desc, conn, method, opts...)
		}),
	}
}

// record stores an order and increments the customer's count, unless the order already exists.
func record(ctx context.Context, client *clientv3.Client, customer, order string) error {
	// Both keys start with customers/CUSTOMER/, so they are in the same shard.
	orderKey := fmt.Sprintf("customers/%s/orders/%s", customer, order)
	countKey := fmt.Sprintf("customers/%s/count", customer)
	for {
		current, err := cluster.Retry(ctx, func(ctx context.Context) (*clientv3.GetResponse, error) {
			return client.Get(ctx, countKey)
		})
		if err != nil {
			return err
		}
		count, revision := 0, int64(0) // A missing key compares equal to revision 0.
		if len(current.Kvs) > 0 {
			revision = current.Kvs[0].ModRevision
			if count, err = strconv.Atoi(string(current.Kvs[0].Value)); err != nil {
				return err
			}
		}
		// This is safe to retry: once an attempt has been applied, the conditions are false.
		response, err := cluster.Retry(ctx, func(ctx context.Context) (*clientv3.TxnResponse, error) {
			return client.Txn(ctx).If(
				clientv3.Compare(clientv3.CreateRevision(orderKey), "=", 0),
				clientv3.Compare(clientv3.ModRevision(countKey), "=", revision),
			).Then(
				clientv3.OpPut(orderKey, "placed"),
				clientv3.OpPut(countKey, strconv.Itoa(count+1)),
			).Else(
				clientv3.OpGet(orderKey),
			).Commit()
		})
		if err != nil {
			return err
		}
		if response.Succeeded || response.Responses[0].GetResponseRange().Count > 0 {
			return nil
		}
		// Another client changed the count first, so read it again.
	}
}

// ANCHOR_END: shards
