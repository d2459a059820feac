// Package cluster contains the connection and retry code that the examples share.
package cluster

import (
	"cmp"
	"context"
	"errors"
	"os"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// RequestTimeout limits a single request. Without a deadline, clientv3 waits indefinitely for a
// member to become reachable.
const RequestTimeout = 2 * time.Second

// Connect returns a client for the members in TRIMARAN_ENDPOINTS, or for `trimaran dev` by default.
func Connect(options ...grpc.DialOption) (*clientv3.Client, error) {
	endpoints := cmp.Or(os.Getenv("TRIMARAN_ENDPOINTS"), "127.0.0.1:2379,127.0.0.1:22379,127.0.0.1:32379")
	return clientv3.New(clientv3.Config{
		Endpoints: strings.Split(endpoints, ","),
		// Pings detect a member that hangs without closing its connections.
		DialKeepAliveTime:    10 * time.Second,
		DialKeepAliveTimeout: 5 * time.Second,
		DialOptions:          options,
		Logger:               zap.NewNop(),
	})
}

// Retry repeats a request while it fails with a transient error, up to 20 times. A write that
// failed in this way may still have been applied, so the request must be safe to repeat.
func Retry[T any](ctx context.Context, request func(context.Context) (T, error)) (T, error) {
	for attempt := 1; ; attempt++ {
		attemptCtx, cancel := context.WithTimeout(ctx, RequestTimeout)
		response, err := request(attemptCtx)
		cancel()
		if !IsTransient(err) || attempt == 20 {
			return response, err
		}
		select {
		case <-time.After(500 * time.Millisecond):
		case <-ctx.Done():
			return response, ctx.Err()
		}
	}
}

// IsTransient reports whether err is a timeout, or was caused by a failed member or an election.
func IsTransient(err error) bool {
	code := status.Code(err)
	if etcdErr, ok := errors.AsType[rpctypes.EtcdError](err); ok {
		code = etcdErr.Code()
	}
	return code == codes.Unavailable || code == codes.DeadlineExceeded || errors.Is(err, context.DeadlineExceeded)
}
