package revocation_test

import (
	"context"
	"net"
	"net/http/httptest"
	"testing"

	certv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func (p runningPeer) nodeToken(t *testing.T, nodeName string) *rest.Config {
	issued, err := membershipapi.NewClient(p.admin).Token(t.Context(), membershipapi.TokenRequest{Role: pki.RoleNode, NodeName: nodeName, SkipApt: true})
	must(t, err)
	token, _, err := pki.ParseToken(issued.Word + "@" + issued.Host)
	must(t, err)
	config := p.config(nil, nil)
	config.BearerToken = token.Bearer()
	poll.UntilNoError(t, timeout, "the token is known", func() error { return client(t, config).RESTClient().Get().AbsPath("/api").Do(t.Context()).Error() })
	return config
}

// nodeCertificate joins or renews as noded does.
func (p runningPeer) nodeCertificate(t *testing.T, requester *rest.Config, name string) (*rest.Config, error) {
	csr, key := submit(t, client(t, requester), certv1.KubeAPIServerClientKubeletSignerName, "system:node:"+name, "system:nodes")
	return p.awaitCertificate(t, csr.Name, key)
}

// register creates a Node that is not Ready. Its address differs from the source of this test's requests, which the peer
// records as its own address.
func register(t *testing.T, node *rest.Config, name string) {
	kubelet := httptest.NewServer(nil)
	t.Cleanup(kubelet.Close)
	_, err := client(t, node).CoreV1().Nodes().Create(t.Context(), &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}, Status: corev1.NodeStatus{
		Addresses:       []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: "127.0.0.1"}},
		DaemonEndpoints: corev1.NodeDaemonEndpoints{KubeletEndpoint: corev1.DaemonEndpoint{Port: int32(kubelet.Listener.Addr().(*net.TCPAddr).Port)}},
	}}, metav1.CreateOptions{})
	must(t, err)
}

func (p runningPeer) checkNode(t *testing.T) {
	const name = "host4.example"
	ctx, token := t.Context(), p.nodeToken(t, "")
	old := p.unrecorded(t, "system:node:"+name, "system:nodes")
	register(t, old, name)
	_, err := p.nodeCertificate(t, token, name)
	wantError(t, "another host takes the name", err, "NameOfAnotherHost")
	named := p.nodeToken(t, name)
	_, err = p.nodeCertificate(t, named, "host5")
	wantError(t, "a token for another name", err, "TokenOfAnotherNode")
	renewed, err := p.nodeCertificate(t, old, name)
	must(t, err)
	rejoined, err := p.nodeCertificate(t, token, name) // The renewal has recorded this host's address.
	must(t, err)
	pods := p.root.CoreV1().Pods("kube-system")
	poll.UntilNoError(t, timeout, "the node has a pod", func() error {
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "web"}, Spec: corev1.PodSpec{NodeName: name, Containers: []corev1.Container{{Name: "c", Image: "i"}}}}
		_, err := pods.Create(ctx, pod, metav1.CreateOptions{})
		return err
	})

	for _, ctx := range []context.Context{hostapi.WithDryRun(ctx), ctx} {
		wantAccepted(t, old)
		result, err := hostapi.Call(ctx, p.admin, securityapi.RemoveNodeRoute, securityapi.RevokeRequest{Name: name})
		must(t, err)
		if result.Name != name || result.Pods != 1 || result.Certificates != 2 || !result.Known || result.Peer != "" {
			t.Errorf("got %+v, want one pod and two recorded certificates", result)
		}
	}
	_, nodeErr := p.root.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{})
	if _, podErr := pods.Get(ctx, "web", metav1.GetOptions{}); !apierrors.IsNotFound(nodeErr) || !apierrors.IsNotFound(podErr) {
		t.Errorf("got %v and %v, want the Node and its pod deleted", nodeErr, podErr)
	}
	if tokens, err := membershipapi.NewClient(p.admin).Tokens(ctx); err != nil || len(tokens) != 1 || tokens[0].NodeName != "" {
		t.Errorf("got %+v and %v, want the token for that name deleted", tokens, err)
	}
	_, err = p.nodeCertificate(t, token, name)
	wantError(t, "the host joins again", err, "controld token --node-name "+name)
	p.wantInTimeline(t, "node "+name, "Revoked all certificates")

	successor, err := p.nodeCertificate(t, p.nodeToken(t, name), name)
	must(t, err)
	register(t, successor, name)
	successor, err = p.nodeCertificate(t, successor, name)
	must(t, err)
	wantAccepted(t, successor)
	for what, config := range map[string]*rest.Config{"old": old, "renewed": renewed, "rejoined": rejoined} {
		wantRevoked(t, what, config, "when node "+name+" was removed")
	}
}
