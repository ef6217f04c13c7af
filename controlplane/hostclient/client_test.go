package hostclient

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/auth/operationsauth"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startNode starts node n1 of a new cluster. It echoes a peer's request with the status that ends the path.
func startNode(t *testing.T) (*Client, Host) {
	dir := pki.Dir(t.TempDir())
	bundle, err := pki.NewBundle(time.Now())
	must(t, err)
	must(t, bundle.Write(dir))
	ca, err := dir.Authority()
	must(t, err)
	// The certificate has no address and is not valid yet, as after a move to another network with a slow clock.
	cert, key, err := ca.Issue(pki.Leaf{CommonName: "system:node:n1", Server: true}, time.Now().Add(5*time.Hour))
	must(t, err)
	pair, err := tls.X509KeyPair(cert, key)
	must(t, err)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, _ := strconv.Atoi(path.Base(r.URL.Path))
		if !operationsauth.IsPeer(r.TLS.PeerCertificates, ca.Pool()) {
			status = http.StatusUnauthorized
		}
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("Location", "/operations/200")
		w.WriteHeader(status)
		_, _ = w.Write(body)
	}))
	server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequestClientCert}
	server.StartTLS()
	t.Cleanup(server.Close)
	return New(dir), Host{Role: RoleNode, Name: "n1", Address: "127.0.0.1", Port: server.Listener.Addr().(*net.TCPAddr).Port}
}

func echoRoute[Body any](status int) hostapi.Route[Body, Body] {
	return hostapi.Route[Body, Body]{Spec: hostapi.Spec{
		Method: "POST", Path: "/operations/" + strconv.Itoa(status), Listener: hostapi.KubeletAPI, Caller: hostapi.Peers, MaxResponseBytes: 100,
	}}
}

func TestClient_OtherRoutesVerifyTheWholeCertificate(t *testing.T) {
	client, node := startNode(t)
	ca, err := client.pki.Authority()
	must(t, err)
	cert, key, err := ca.Issue(pki.Leaf{CommonName: "kube-apiserver-kubelet-client", Client: true}, time.Now())
	must(t, err)
	must(t, pki.WriteFile(client.pki.KubeletClient().Cert, cert, 0o600))
	must(t, pki.WriteFile(client.pki.KubeletClient().Key, key, 0o600))
	for listener, caller := range map[hostapi.Listener]hostapi.Caller{hostapi.WitnessPort: hostapi.Peers, hostapi.KubeletAPI: hostapi.Authorized} {
		route := echoRoute[string](200)
		route.Listener, route.Caller = listener, caller
		_, err := hostapi.Call(t.Context(), client.Target(node), route, "")
		if _, rejected := errors.AsType[*tls.CertificateVerificationError](err); !rejected {
			t.Errorf("listener %d: got %v, want a certificate error", listener, err)
		}
	}
}

func TestClient_NodeResponses(t *testing.T) {
	client, node := startNode(t)
	if got, err := hostapi.Call(t.Context(), client.Target(node), echoRoute[string](200), "hello"); err != nil || got != "hello" {
		t.Errorf("got %q, %v, want the request's body", got, err)
	}
	if _, err := hostapi.Call(t.Context(), client.Target(node), echoRoute[string](403), ""); !errors.Is(err, hostapi.ErrUnsupported) {
		t.Errorf("got %v from kubelet, want ErrUnsupported", err)
	}
	for _, code := range []int{302, 503} {
		var status *hostapi.StatusError
		_, err := hostapi.Call(t.Context(), client.Target(node), echoRoute[map[string]string](code), map[string]string{"error": "busy"})
		if want := (hostapi.StatusError{Code: code, Message: "busy"}); !errors.As(err, &status) || *status != want {
			t.Errorf("got %v, want %+v", err, want)
		}
	}
}

func TestClient_RejectsWrongServer(t *testing.T) {
	client, renamed := startNode(t)
	renamed.Name = "n2"
	_, foreign := startNode(t)
	for name, host := range map[string]Host{"another node": renamed, "another cluster": foreign} {
		if _, err := hostapi.Call(t.Context(), client.Target(host), echoRoute[string](200), ""); !errors.Is(err, hostapi.ErrUnreachable) {
			t.Errorf("%s: got %v, want ErrUnreachable", name, err)
		}
	}
}

func TestFanOut_HostsHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		results := FanOut(t.Context(), []Host{{Port: 0}, {Port: 1}, {Port: 2}, {Port: 3}, {Port: 4}}, Limits{Concurrency: 2, Timeout: time.Second},
			func(ctx context.Context, h Host) (int, error) {
				<-ctx.Done()
				return h.Port, ctx.Err()
			})
		if got := time.Since(start); got != 3*time.Second {
			t.Errorf("got %v, want three rounds of one second", got)
		}
		for i, r := range results {
			if r.Value != i || !errors.Is(r.Err, context.DeadlineExceeded) {
				t.Errorf("got %+v, want the timeout of host %d", r, i)
			}
		}
	})
}

func TestFromState_ListsPeersAndNodes(t *testing.T) {
	state := &raftfsm.Offline{ID: 1, Store: store.New(store.Options{}), Members: []raftfsm.Member{
		{ID: 1, Name: "a", PeerAddr: "192.0.2.1:2380", APIURLs: []string{"https://192.0.2.1:7443"}}, {ID: 2, PeerAddr: "192.0.2.2:2380"},
	}}
	const node = `{"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"}, "status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.3"}]}}`
	must(t, state.Store.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("/registry/minions/n1"), Value: []byte(node)}}).Err)
	hosts, err := FromState(state, 6443)
	must(t, err)
	got := ""
	for _, h := range append(hosts.Peers, hosts.Nodes...) {
		got += h.Name + "=" + net.JoinHostPort(h.Address, strconv.Itoa(h.Port)) + " "
	}
	if want := "192.0.2.2=192.0.2.2:6443 a=192.0.2.1:7443 n1=192.0.2.3:10250 "; got != want || !hosts.Peers[1].Self {
		t.Errorf("got %q and %+v, want %q, with a as the local peer", got, hosts.Peers, want)
	}
}
