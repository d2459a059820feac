// Command linearizability checks Trimaran with Porcupine, a linearizability checker that shares no
// code or authors with it. For each protocol, it starts a cluster of real processes, runs the usual
// etcd, ZooKeeper and Consul clients while injecting faults, and checks what the clients observed.
//
// Run it with `cargo xtask interop linearizability`.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"linearizability/history"
)

type options struct {
	binary, dir, protocols string
	duration               time.Duration
	seed                   uint64
	expectViolation        bool
}

func main() {
	var o options
	flag.StringVar(&o.binary, "binary", "trimaran", "the binary to test")
	flag.StringVar(&o.dir, "dir", os.TempDir(), "where to keep the data of a run")
	flag.StringVar(&o.protocols, "protocol", "raft,paxos,zab", "the protocols to test")
	flag.DurationVar(&o.duration, "duration", 90*time.Second, "the minimum time to inject faults, per protocol")
	flag.Uint64Var(&o.seed, "seed", uint64(rand.Uint32()), "the seed for faults and requests")
	flag.BoolVar(&o.expectViolation, "expect-violation", false, "succeed only if every protocol has a violation")
	flag.Parse()
	log.SetFlags(log.Ltime)
	log.SetOutput(os.Stdout)
	if err := checkAll(o); err != nil {
		log.Fatalf("FAILED with seed %d:\n%v", o.seed, err)
	}
}

func checkAll(o options) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	var errs []error
	for protocol := range strings.SplitSeq(o.protocols, ",") {
		if err := checkProtocol(ctx, o, protocol); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", protocol, err))
		}
		if ctx.Err() != nil {
			return errors.Join(append(errs, context.Cause(ctx))...)
		}
	}
	return errors.Join(errs...)
}

// checkProtocol runs one cluster. Its directory is only deleted if there is nothing to look at.
func checkProtocol(ctx context.Context, o options, protocol string) error {
	dir, err := newDir(o.dir, protocol)
	if err != nil {
		return err
	}
	log.Printf("%s: starting with seed %d in %s", protocol, o.seed, dir)
	r := newRun(o, protocol, dir)
	if err = r.execute(ctx); ctx.Err() != nil {
		return nil // The caller reports the interruption.
	}
	// A run that broke down may still have recorded a violation, so check its histories anyway.
	err = errors.Join(err, r.checkHistories(ctx))
	switch {
	case o.expectViolation && errors.Is(err, history.ErrViolation):
		log.Printf("%s: Porcupine detected the mutant:\n%v", protocol, err)
		return nil
	case o.expectViolation:
		return errors.Join(errors.New("the mutant was not detected"), err)
	case err != nil:
		return err
	}
	if err := r.checkCoverage(); err != nil {
		return err
	}
	log.Printf("%s: passed", protocol)
	return os.RemoveAll(dir)
}

func newDir(parent, protocol string) (string, error) {
	parent, err := filepath.Abs(parent)
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(parent, 0o755); err != nil {
		return "", err
	}
	return os.MkdirTemp(parent, protocol+"-")
}
