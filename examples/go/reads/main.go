// Reads writes the key "clock" once a second, and reads it back at three consistency levels.
package main

import (
	"context"
	"fmt"
	"log"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"trimaran/examples/cluster"
)

var key = []byte("clock")

func main() {
	client, err := cluster.Connect()
	if err != nil {
		log.Fatal(err)
	}
	// The generated stub gives access to response headers, which clientv3.KV hides.
	s := session{kv: pb.NewKVClient(client.ActiveConnection())}
	for ; ; time.Sleep(time.Second) {
		s.write(time.Now().Format(time.TimeOnly))
		for _, level := range []string{"session", "bounded=1s", "linearizable<200ms,eventual"} {
			s.read(level)
		}
	}
}

// ANCHOR: reads

// session passes the token from each response to the next request. It is not safe for concurrent use.
type session struct {
	kv    pb.KVClient
	token string // An empty token starts a new session.
}

func (s *session) write(value string) {
	ctx, cancel := s.context()
	defer cancel()
	var header metadata.MD
	response, err := s.kv.Put(ctx, &pb.PutRequest{Key: key, Value: []byte(value)}, grpc.Header(&header))
	if err != nil {
		fmt.Println("write: not acknowledged:", err)
		return
	}
	s.advance(header)
	fmt.Println("write: revision", response.Header.Revision)
}

func (s *session) read(level string) {
	ctx, cancel := s.context()
	defer cancel()
	ctx = metadata.AppendToOutgoingContext(ctx, "trimaran-consistency", level)
	var header metadata.MD
	response, err := s.kv.Range(ctx, &pb.RangeRequest{Key: key}, grpc.Header(&header))
	if err != nil {
		fmt.Printf("%s: failed: %v\n", level, err)
		return
	}
	s.advance(header)
	served := strings.Join(header.Get("trimaran-consistency"), "")
	fmt.Printf("%s: revision %d, served as %s\n", level, response.Header.Revision, served)
}

func (s *session) context() (context.Context, context.CancelFunc) {
	ctx := metadata.AppendToOutgoingContext(context.Background(), "trimaran-session", s.token)
	return context.WithTimeout(ctx, cluster.RequestTimeout)
}

func (s *session) advance(header metadata.MD) {
	if tokens := header.Get("trimaran-session"); len(tokens) > 0 {
		s.token = tokens[0]
	}
}

// ANCHOR_END: reads
