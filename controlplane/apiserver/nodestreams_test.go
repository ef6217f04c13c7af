package apiserver_test

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/remotecommand"
	clientexec "k8s.io/client-go/util/exec"
	"k8s.io/streaming/pkg/httpstream"
	"k8s.io/streaming/pkg/httpstream/spdy"

	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// mockStreamingNode is a mock node with one pod. Each of its streams sends "first\n" and then waits for a value
// from terminationMode. A stream with input echoes it instead.
type mockStreamingNode struct {
	name              string
	cluster           *cluster
	admin             *rest.Config
	client            *kubernetes.Clientset
	terminationMode   chan string // "exit 0", "exit 3", "close" (an orderly close without a status) or "cut"
	clientCertSerials chan string // of the client certificate of each request
}

type rawConnKey struct{}

func newMockStreamingNode(t *testing.T, name string) *mockStreamingNode {
	c, ctx := start(t), testContext(t)
	n := &mockStreamingNode{name: name, cluster: c, admin: c.as(t, "admin", "system:masters"), terminationMode: make(chan string), clientCertSerials: make(chan string, 100)}
	n.client = client(t, n.admin)
	ca, err := c.dir.Authority()
	if err != nil {
		t.Fatal(err)
	}
	cert, key, err := ca.Issue(pki.Leaf{CommonName: name, Server: true, DNSNames: []string{"localhost"}}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewUnstartedServer(n)
	server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAnyClientCert}
	server.Config.ConnContext = func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, rawConnKey{}, c) }
	server.StartTLS()
	t.Cleanup(func() { close(n.terminationMode); server.Close() })

	core := n.client.CoreV1()
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}, Status: corev1.NodeStatus{
		Addresses:       []corev1.NodeAddress{{Type: corev1.NodeHostName, Address: "localhost"}},
		DaemonEndpoints: corev1.NodeDaemonEndpoints{KubeletEndpoint: corev1.DaemonEndpoint{Port: int32(server.Listener.Addr().(*net.TCPAddr).Port)}},
	}}
	_, nodeErr := core.Nodes().Create(ctx, node, metav1.CreateOptions{})
	_, accountErr := core.ServiceAccounts("default").Create(ctx, &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Name: name}}, metav1.CreateOptions{})
	_, podErr := core.Pods("default").Create(ctx, &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec: corev1.PodSpec{NodeName: name, ServiceAccountName: name, Containers: []corev1.Container{{Name: "c", Image: "i"}}}}, metav1.CreateOptions{})
	if err := errors.Join(nodeErr, accountErr, podErr); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx := context.WithoutCancel(ctx)
		if err := errors.Join(core.Pods("default").Delete(ctx, name, *metav1.NewDeleteOptions(0)),
			core.ServiceAccounts("default").Delete(ctx, name, metav1.DeleteOptions{}), core.Nodes().Delete(ctx, name, metav1.DeleteOptions{})); err != nil {
			t.Error(err)
		}
	})
	return n
}

func (n *mockStreamingNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	n.clientCertSerials <- r.TLS.PeerCertificates[0].SerialNumber.String()
	raw := r.Context().Value(rawConnKey{}).(net.Conn)
	if strings.HasPrefix(r.URL.Path, "/containerLogs/") {
		_, _ = io.WriteString(w, "first\n")
		_ = http.NewResponseController(w).Flush()
		if r.URL.Query().Has("follow") && <-n.terminationMode == "cut" {
			_ = raw.Close()
		}
		return
	}
	if _, err := httpstream.Handshake(r, w, []string{"v4.channel.k8s.io"}); err != nil {
		return
	}
	opened := make(chan httpstream.Stream, 3)
	conn := spdy.NewResponseUpgrader().UpgradeResponse(w, r, func(s httpstream.Stream, replied <-chan struct{}) error {
		go func() { <-replied; opened <- s }()
		return nil
	})
	if conn == nil {
		return
	}
	defer func() { _ = conn.Close() }()
	streams, count := map[string]io.ReadWriter{}, 2
	if r.URL.Query().Has(corev1.ExecStdinParam) {
		count++
	}
	for range count {
		s := <-opened
		streams[s.Headers().Get(corev1.StreamType)] = s
	}
	if stdin := streams[corev1.StreamTypeStdin]; stdin != nil {
		_, _ = io.Copy(streams[corev1.StreamTypeStdout], stdin)
		_, _ = io.WriteString(streams[corev1.StreamTypeError], `{"status":"Success"}`)
		return
	}
	_, _ = io.WriteString(streams[corev1.StreamTypeStdout], "first\n")
	switch <-n.terminationMode {
	case "exit 0":
		_, _ = io.WriteString(streams[corev1.StreamTypeError], `{"status":"Success"}`)
	case "exit 3":
		_, _ = io.WriteString(streams[corev1.StreamTypeError], `{"status":"Failure","reason":"NonZeroExitCode","details":{"causes":[{"reason":"ExitCode","message":"3"}]}}`)
	case "cut":
		_ = raw.Close()
	}
}

// openStream starts a stream of a kind such as "exec websocket" or "logs", waits for its first line, and returns a function that
// waits for its result: "exit N" or "error".
func (n *mockStreamingNode) openStream(t *testing.T, kind string) func() string {
	t.Helper()
	ctx := testContext(t)
	output, stdout := io.Pipe()
	result := make(chan error, 1)
	go func() {
		err := n.runStream(ctx, kind, nil, stdout)
		_ = stdout.CloseWithError(err)
		result <- err
	}()
	if line, err := bufio.NewReader(output).ReadString('\n'); line != "first\n" {
		t.Fatalf("%s: got the output %q, %v, want the first line", kind, line, err)
	}
	return func() string {
		var exit clientexec.CodeExitError
		switch err := <-result; {
		case err == nil:
			return "exit 0"
		case errors.As(err, &exit):
			return fmt.Sprint("exit ", exit.Code)
		case ctx.Err() != nil:
			return "timeout"
		}
		return "error"
	}
}

func (n *mockStreamingNode) runStream(ctx context.Context, kind string, stdin io.Reader, stdout io.Writer) error {
	subresource, protocol, _ := strings.Cut(kind, " ")
	if subresource == "logs" {
		log, err := n.client.CoreV1().Pods("default").GetLogs(n.name, &corev1.PodLogOptions{Follow: true}).Stream(ctx)
		if err != nil {
			return err
		}
		_, err = io.Copy(stdout, log)
		return errors.Join(err, log.Close())
	}
	url := n.client.CoreV1().RESTClient().Post().Namespace("default").Resource("pods").Name(n.name).SubResource(subresource).
		Param("stdin", fmt.Sprint(stdin != nil)).Param("stdout", "true").Param("command", "dump").URL()
	executor, err := remotecommand.NewSPDYExecutor(n.admin, http.MethodPost, url)
	if protocol == "websocket" {
		executor, err = remotecommand.NewWebSocketExecutor(n.admin, http.MethodGet, url.String())
	}
	if err != nil {
		return err
	}
	return executor.StreamWithContext(ctx, remotecommand.StreamOptions{Stdin: stdin, Stdout: stdout})
}

func TestStreams_ResultReachesTheClient(t *testing.T) {
	n := newMockStreamingNode(t, "stream-results")
	for _, kind := range []string{"exec websocket", "exec spdy", "attach websocket", "attach spdy", "logs"} {
		for end, want := range map[string]string{"exit 0": "exit 0", "exit 3": "exit 3", "close": "error", "cut": "error"} {
			if kind == "logs" && end != "exit 0" && end != "cut" {
				continue
			}
			result := n.openStream(t, kind)
			n.terminationMode <- end
			if got := result(); got != want {
				t.Errorf("%s, ended by %q: got %s, want %s", kind, end, got, want)
			}
		}
	}
}

// The client's connection ends without a word from the API server, as it does when that process is killed.
func TestStreams_ConnectionToThePeerIsCut(t *testing.T) {
	n := newMockStreamingNode(t, "stream-peer-cut")
	peer := strings.TrimPrefix(n.admin.Host, "https://")
	relay, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = relay.Close() }()
	relayed := *n
	relayed.admin = rest.CopyConfig(n.admin)
	relayed.admin.Host = "https://" + relay.Addr().String()
	relayed.client = client(t, relayed.admin)
	for _, kind := range []string{"exec spdy", "attach spdy", "exec websocket"} {
		cut := make(chan struct{})
		go func() {
			front, err := relay.Accept()
			if err != nil {
				return // open reports it
			}
			defer func() { _ = front.Close() }()
			back, err := net.Dial("tcp", peer)
			if err != nil {
				return
			}
			defer func() { _ = back.Close() }()
			go func() { _, _ = io.Copy(back, front) }()
			go func() { _, _ = io.Copy(front, back) }()
			<-cut
		}()
		result := relayed.openStream(t, kind)
		close(cut)
		if got := result(); got != "error" {
			t.Errorf("%s: got %s, want an error", kind, got)
		}
	}
}

func TestStreams_LargeInputIsEchoedWhole(t *testing.T) {
	n := newMockStreamingNode(t, "stream-echo")
	want := bytes.Repeat([]byte("0123456789abcde"), 1<<20)
	for _, kind := range []string{"exec websocket", "exec spdy"} {
		var got bytes.Buffer
		if err := n.runStream(testContext(t), kind, bytes.NewReader(want), &got); err != nil || !bytes.Equal(got.Bytes(), want) {
			t.Errorf("%s: got %d bytes, %v, want the %d bytes of the input", kind, got.Len(), err, len(want))
		}
	}
}

func TestStreams_RefusalIsAnHTTPError(t *testing.T) {
	n := newMockStreamingNode(t, "stream-refusal")
	missing := *n
	missing.name = "no-such-pod"
	if err := missing.runStream(testContext(t), "exec websocket", nil, io.Discard); err == nil || !strings.Contains(err.Error(), `"no-such-pod" not found`) {
		t.Errorf("got %v, want the API's NotFound", err)
	}
}

func TestStreams_OutliveRenewalOfTheClientCertificate(t *testing.T) {
	n := newMockStreamingNode(t, "stream-renewal")
	results := map[string]func() string{}
	var before string
	for _, kind := range []string{"exec websocket", "exec spdy", "logs"} {
		results[kind] = n.openStream(t, kind)
		before = <-n.clientCertSerials
	}

	ca, err := n.cluster.dir.Authority()
	if err != nil {
		t.Fatal(err)
	}
	cert, key, err := ca.Issue(pki.Leaf{CommonName: "kube-apiserver-kubelet-client", Organizations: []string{"system:masters"}, Client: true}, time.Now())
	files := n.cluster.dir.KubeletClient()
	if err := errors.Join(err, os.WriteFile(files.Key, key, 0o600), os.WriteFile(files.Cert, cert, 0o600)); err != nil {
		t.Fatal(err)
	}
	poll.UntilNoError(t, within, "a new request uses the new certificate", func() error {
		if _, err := n.client.CoreV1().Pods("default").GetLogs(n.name, &corev1.PodLogOptions{}).DoRaw(testContext(t)); err != nil {
			t.Fatalf("a request after the renewal: %v", err)
		}
		if <-n.clientCertSerials == before {
			return errors.New("it used the old one")
		}
		return nil
	})

	for range results {
		n.terminationMode <- "exit 0"
	}
	for kind, result := range results {
		if got := result(); got != "exit 0" {
			t.Errorf("%s: got %s, want exit 0", kind, got)
		}
	}
}
