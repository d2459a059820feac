package interop

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// testTimeout is generous enough for any machine. It only serves to stop a test that hangs.
const testTimeout = 2 * time.Minute

// cluster is a `trimaran dev` cluster of real processes.
type cluster struct {
	t         *testing.T
	dir       string
	endpoints []string
}

// up starts a cluster on free ports, using the binary that `cargo xtask interop` passes in TRIMARAN. If INTEROP_PROXY
// is set, clients connect through a single proxy instead of directly to the nodes.
func up(t *testing.T, nodes string) *cluster {
	c := &cluster{t: t, dir: filepath.Join(t.TempDir(), "dev")}
	c.dev("-d", "--ports", "auto", "-n", nodes)
	t.Cleanup(func() { c.dev("stop") })
	c.endpoints = c.members()
	if os.Getenv("INTEROP_PROXY") != "" {
		c.endpoints = []string{c.proxy()}
	}
	return c
}

// members returns the endpoints of all nodes.
func (c *cluster) members() (endpoints []string) {
	for _, line := range strings.Split(strings.TrimSpace(c.dev("list")), "\n")[1:] {
		endpoints = append(endpoints, strings.Fields(line)[3])
	}
	return endpoints
}

// proxy starts a proxy in front of the nodes and returns its address.
func (c *cluster) proxy() string {
	nodes := strings.Join(c.endpoints, ",")
	proxy := exec.Command(os.Getenv("TRIMARAN"), "proxy", "--listen=127.0.0.1:0", "--endpoints", nodes)
	out, err := proxy.StdoutPipe()
	must(c.t, err)
	must(c.t, proxy.Start())
	c.t.Cleanup(func() {
		proxy.Process.Kill()
		proxy.Wait()
	})
	line, err := bufio.NewReader(out).ReadString('\n')
	must(c.t, err)
	_, address, _ := strings.Cut(strings.TrimSpace(line), "://")
	return address
}

func (c *cluster) dev(words ...string) string {
	c.t.Helper()
	return c.run(append([]string{"dev", "--dir", c.dir}, words...)...)
}

func (c *cluster) run(words ...string) string {
	c.t.Helper()
	done, err := exec.Command(os.Getenv("TRIMARAN"), words...).CombinedOutput()
	if err != nil {
		c.t.Fatalf("trimaran %v: %v\n%s", words, err, done)
	}
	return string(done)
}

func (c *cluster) client(endpoints []string, options ...grpc.DialOption) *clientv3.Client {
	c.t.Helper()
	config := clientv3.Config{Endpoints: endpoints, DialTimeout: testTimeout, DialOptions: options}
	client, err := clientv3.New(config)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { client.Close() })
	return client
}

func soon(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// leader waits for a leader and returns its name.
func (c *cluster) leader() string {
	for {
		for _, line := range strings.Split(strings.TrimSpace(c.dev("list")), "\n")[1:] {
			if words := strings.Fields(line); strings.Contains(line, " term ") {
				return words[0]
			}
		}
	}
}

// metadataOf returns a context with unique metadata, which makes the client open a separate stream.
func metadataOf(ctx context.Context, n int) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "stream", strconv.Itoa(n))
}
