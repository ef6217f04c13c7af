package supportbundle

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/diagnostics/hostdiagnostics"
	"github.com/tripod-cluster/tripod/features/diagnostics/redact"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/hostapi/hostapitest"
	"github.com/tripod-cluster/tripod/store"
)

// fakeCluster has a real store. Its nodes behave as their names say.
type fakeCluster struct {
	t       *testing.T
	store   *store.Store
	options Options
	decrypt func(key string, stored []byte) ([]byte, error)
}

var errKMSDown = errors.New("the KMS plugin is down")

func newFakeCluster(t *testing.T, nodes ...string) *fakeCluster {
	c := &fakeCluster{t: t, store: store.New(store.Options{}), options: Options{MaxBytes: MinBytes, Timeout: time.Minute, Progress: io.Discard}}
	c.decrypt = func(string, []byte) ([]byte, error) { return nil, errKMSDown }
	for _, name := range nodes {
		c.put("minions/"+name, `{"apiVersion": "v1", "kind": "Node", "metadata": {"name": "`+name+`"}}`)
	}
	return c
}

func (c *fakeCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *fakeCluster) put(key, value string) {
	c.must(c.store.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("/registry/" + key), Value: []byte(value)}}).Err)
}

func fullJournal(_ context.Context, maxBytes int) []hostdiagnostics.File {
	const line = "noded saw planted-env\n"
	return []hostdiagnostics.File{{Name: "journal/noded.log", Content: bytes.Repeat([]byte(line), maxBytes/len(line)), Truncated: true}, {Name: "noded/status.txt"}}
}

func fakeTarget(host hostclient.Host) hostapi.Target {
	return hostapitest.Func[hostdiagnostics.Request, hostdiagnostics.Response](func(ctx context.Context, _ string, r hostdiagnostics.Request) (hostdiagnostics.Response, error) {
		files, err := filesOfHost(ctx, host, r.MaxBytes)
		return hostdiagnostics.Response{Files: files}, err
	})
}

func filesOfHost(ctx context.Context, host hostclient.Host, maxBytes int) ([]hostdiagnostics.File, error) {
	files := fullJournal(ctx, maxBytes)
	switch {
	case host.Name == "down", host.Name == "peer2" && host.Role == hostclient.RoleNode:
		return nil, hostapi.ErrUnreachable
	case host.Name == "hangs":
		<-ctx.Done()
		return nil, ctx.Err()
	case host.Name == "oversized":
		files = fullJournal(ctx, maxBytes+100)
	case host.Name == "bad-path":
		files[0].Name = "../peer1/journal/noded.log"
	}
	return files, nil
}

func (c *fakeCluster) objects() *ObjectReader {
	return &ObjectReader{Decrypt: c.decrypt, Range: func(_ context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) { return c.store.Range(r) }}
}

func (c *fakeCluster) write(ctx context.Context, w io.Writer) error {
	_, err := Write(ctx, w, Sources{
		Peers:   []hostclient.Host{{Role: hostclient.RolePeer, Name: "peer1", Self: true}, {Role: hostclient.RolePeer, Name: "peer2"}},
		Objects: c.objects(), Target: fakeTarget, CollectLocal: fullJournal,
		Report: func(context.Context, []*corev1.Node, *redact.Redactor) ([]byte, error) { return []byte("<html>"), nil },
	}, c.options)
	return err
}

// bundle writes a bundle, checks its size, and returns its files.
func (c *fakeCluster) bundle() map[string]string {
	var packed bytes.Buffer
	c.must(c.write(c.t.Context(), &packed))
	reader, err := gzip.NewReader(&packed)
	c.must(err)
	unpacked, err := io.ReadAll(reader)
	c.must(err)
	if int64(len(unpacked)) > c.options.MaxBytes {
		c.t.Errorf("got %d bytes, want at most %d", len(unpacked), c.options.MaxBytes)
	}
	files := map[string]string{}
	for archive := tar.NewReader(bytes.NewReader(unpacked)); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		c.must(err)
		content, err := io.ReadAll(archive)
		c.must(err)
		_, path, _ := strings.Cut(header.Name, "/")
		files[path] = string(content)
	}
}

func expectText(t *testing.T, got string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(got, want) {
			t.Errorf("got\n%.2000s\nwant %q in it", got, want)
		}
	}
}

func TestWrite_FaultyHostsAreListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files := newFakeCluster(t, "peer2", "good", "down", "hangs", "oversized", "bad-path").bundle()
		expectText(t, files["index.txt"], "3 of 7 collected", "truncated  hosts/good/journal/noded.log",
			"missing    hosts/down:", "missing    hosts/hangs:", "missing    hosts/oversized:", "missing    hosts/bad-path:")
		expectText(t, files["hosts/peer2/journal/noded.log"], "noded saw")
	})
}

func TestWrite_ClusterExceedsSizeLimit(t *testing.T) {
	var nodes []string
	for i := range 5000 {
		nodes = append(nodes, fmt.Sprintf("node%04d", i))
	}
	c := newFakeCluster(t, nodes...)
	files := c.bundle()
	expectText(t, files["index.txt"], " of 5002 collected", "raise --max-size", "The rest of this list")
	expectText(t, files["hosts/peer2/journal/noded.log"], "noded saw")
	c.options.Nodes = []string{"node4999"}
	expectText(t, c.bundle()["index.txt"], "3 of 3 collected", "hosts/node4999/", "truncated  objects/nodes.jsonl")
}

func TestDivideSpace_DefaultLimitCovers5000Nodes(t *testing.T) {
	const space = 700 << 20 // This remains of 1 GiB after the index, the objects and the report.
	targets, total := make([]target, 5003), 0
	targets[0].important = true
	divideSpace(targets, space)
	for _, host := range targets {
		total += host.maxBytes + hostOverheadBytes
	}
	if first, last := targets[0].maxBytes, targets[5002].maxBytes; first < 1<<20 || last < minHostBytes || total > space {
		t.Errorf("got %d bytes for the peer, %d for the last node and %d in total, want at least 1 MiB, at least %d, and at most %d", first, last, total, minHostBytes, space)
	}
}

func TestWrite_OnlyAllowedFields(t *testing.T) {
	c := newFakeCluster(t)
	c.put("pods/shop/web", `{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web", "annotations": {"a": "planted"}},
		"spec": {"containers": [{"name": "c", "args": ["planted"], "env": [{"name": "A", "value": "planted-env"}, {"name": "B", "value": "planted"}]}]},
		"status": {"message": "saw planted-env", "containerStatuses": [{"state": {"terminated": {"exitCode": 7, "message": "planted"}}}]}}`)
	c.put("tripod.dev/machines/m", `{"apiVersion": "tripod.dev/v1", "kind": "Machine", "spec": {"redfish": {"username": "planted"}}, "status": {"power": "On"}}`)
	files := c.bundle()
	for path, content := range files {
		if strings.Contains(content, "planted") {
			t.Errorf("%s: got %.500s, want no planted value", path, content)
		}
	}
	expectText(t, files["objects/pods.jsonl"], `"exitCode":7`, `{"name":"A"}`, "saw "+redact.Marker)
	expectText(t, files["objects/machines.jsonl"], `"power":"On"`)
}

func TestWrite_UnreadableSecretWithholdsFreeText(t *testing.T) {
	c := newFakeCluster(t)
	c.put("secrets/shop/db", "k8s:enc:kms:v2:site:data")
	c.put("pods/shop/web", `{"apiVersion": "v1", "kind": "Pod", "status": {"conditions": [{"message": "free text"}]}}`)
	c.put("tripod.dev/machines/worker", `{"apiVersion": "tripod.dev/v1alpha1", "kind": "Machine", "status": {"problem": "free text"}}`)
	for _, allow := range []bool{false, true} {
		c.options.AllowPartialRedaction = allow
		files := c.bundle()
		expectText(t, files["index.txt"], "PARTIAL", "the KMS plugin is down")
		for _, path := range []string{"objects/pods.jsonl", "objects/machines.jsonl"} {
			if got := files[path]; strings.Contains(got, "free text") != allow {
				t.Errorf("%s: got %s, want the message only with partial redaction allowed", path, got)
			}
		}
		for _, path := range []string{"report.html", "objects/events.jsonl", "hosts/peer1/noded/status.txt", "hosts/peer1/journal/noded.log"} {
			if _, got := files[path]; got != allow {
				t.Errorf("%s: got present = %t, want %t", path, got, allow)
			}
		}
	}
}

func TestWrite_KMSPluginTimesOutForEverySecret(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "worker")
		for i := range 100 {
			c.put(fmt.Sprintf("secrets/shop/s%03d", i), "k8s:enc:kms:v2:site:data")
		}
		c.put("secrets/tools/readable", "k8s:enc:aesgcm:v1:key1:data")
		c.decrypt = func(_ string, stored []byte) ([]byte, error) {
			if bytes.HasPrefix(stored, []byte("k8s:enc:kms:")) {
				time.Sleep(3 * time.Second)
				return nil, errKMSDown
			}
			return []byte(`{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "readable"}}`), nil
		}
		files := c.bundle()
		expectText(t, files["index.txt"], "3 of 3 collected", errKMSDown.Error())
		expectText(t, files["objects/nodes.jsonl"], "worker")
		expectText(t, files["objects/secrets.jsonl"], "readable")
	})
}

func TestWrite_SlowStoreLeavesTimeForHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "worker")
		for i := range 1000 {
			c.put(fmt.Sprintf("secrets/shop/s%03d", i), "k8s:enc:kms:v1:site:data")
		}
		c.decrypt = func(string, []byte) ([]byte, error) {
			time.Sleep(100 * time.Millisecond)
			return []byte(`{"apiVersion": "v1", "kind": "Secret"}`), nil
		}
		expectText(t, c.bundle()["index.txt"], "3 of 3 collected", "PARTIAL")
	})
}

func TestWrite_Failures(t *testing.T) {
	c := newFakeCluster(t)
	_, closed := io.Pipe()
	c.must(closed.Close())
	if err := c.write(t.Context(), closed); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("got %v, want the write error", err)
	}
	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	if err := c.write(interrupted, io.Discard); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the interruption", err)
	}
	c.options.Nodes = []string{"typo"}
	expectText(t, fmt.Sprint(c.write(t.Context(), io.Discard)), `no node named "typo"`)
}
