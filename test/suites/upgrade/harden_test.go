//go:build cluster

package upgrade

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// securityBehavior is what clients can observe of one host's security settings.
type securityBehavior struct {
	profiling, yearLongTokens, privilegedPods bool
	// These report whether the API server and the node's API accept a CBC cipher, and TLS 1.2.
	apiCBC, nodeCBC, apiTLS12, nodeTLS12 bool
	seccompDefault                       bool
	podPIDLimit                          int
}

var (
	standardBehavior = securityBehavior{apiTLS12: true, nodeTLS12: true}
	cisTLS13Behavior = securityBehavior{seccompDefault: true, podPIDLimit: security.PodPIDLimit}
)

// checkHardening checks that an upgraded cluster has the default settings, and then applies each profile under load.
func checkHardening(t *testing.T, bed *testbed.Testbed) {
	kube := bed.Client(t)
	bed.Host(1).Run(t, "controld recovery-key >/dev/null")
	preview := harden(t, bed, "--profile cis --dry-run")
	if len(preview.Warnings) > 0 || !slices.ContainsFunc(preview.Affected, func(a securityapi.AffectedWorkload) bool { return a.Name == "hello" && a.Control == "seccomp" }) {
		t.Errorf("got the preview %+v, want seccomp for the Deployment hello and no warning", preview)
	}
	checkSecurityBehavior(t, bed, "after the upgrade", standardBehavior)

	written, stop := startStrictClients(t, bed, kube)
	harden(t, bed, "")
	checkSecurityBehavior(t, bed, "with the standard profile", standardBehavior)
	harden(t, bed, "--profile cis --tls-min-version 1.3")
	checkSecurityBehavior(t, bed, "with the CIS profile", cisTLS13Behavior)
	stop()

	secrets, err := kube.CoreV1().Secrets(namespace).List(t.Context(), metav1.ListOptions{LabelSelector: "test=harden"})
	testbed.Must(t, err)
	if len(secrets.Items) != *written {
		t.Errorf("got %d Secrets, want %d", len(secrets.Items), *written)
	}
	for _, s := range secrets.Items {
		if got := string(s.Data["name"]); got != s.Name {
			t.Errorf("got the value %q, want %q", got, s.Name)
		}
	}
	if again := harden(t, bed, ""); again.Changed {
		t.Errorf("repeated command: got %+v, want no change", again)
	}
}

func harden(t *testing.T, bed *testbed.Testbed, flags string) (r securityapi.HardenResult) {
	t.Helper()
	progress, err := bed.Host(1).Try("controld harden -o json " + flags + " 2>&1 >/root/harden.json || { cat /root/harden.json; exit 1; }")
	t.Logf("controld harden %s:\n%s", flags, progress)
	testbed.Must(t, err)
	out := bed.Host(1).Run(t, "cat /root/harden.json")
	testbed.Must(t, json.Unmarshal([]byte(out), &r))
	return r
}

// startStrictClients writes and reads Secrets through the virtual IP with a default client-go client, and requests the
// application's page through every node. Any error fails the test. written may be read after stop.
func startStrictClients(t *testing.T, bed *testbed.Testbed, kube kubernetes.Interface) (written *int, stop func()) {
	running, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	stop = func() { cancel(); clients.Wait() }
	t.Cleanup(stop)
	repeat := func(what string, request func() error) {
		testbed.Must(t, request())
		clients.Go(func() {
			for pace := time.Tick(100 * time.Millisecond); running.Err() == nil; <-pace {
				if err := request(); err != nil {
					t.Errorf("%s failed at %s: %v", what, time.Now().Format(time.StampMilli), err)
					return
				}
			}
		})
	}
	written, secrets := new(int), kube.CoreV1().Secrets(namespace)
	repeat("a write", func() error {
		name := fmt.Sprint("harden-", *written)
		_, err := secrets.Create(t.Context(), &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"test": "harden"}}, StringData: map[string]string{"name": name},
		}, metav1.CreateOptions{})
		if err == nil {
			*written++
		}
		return err
	})
	repeat("a read", func() error {
		_, err := secrets.Get(t.Context(), "harden-0", metav1.GetOptions{})
		return err
	})
	web := bed.HTTPClient(10 * time.Second)
	for _, host := range bed.Peers() {
		repeat("a request to the node port of "+host.Name(), func() error {
			resp, err := web.Get("http://" + net.JoinHostPort(host.Addr(), "30080"))
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if resp.StatusCode != http.StatusOK {
				return fmt.Errorf("got %s, want 200", resp.Status)
			}
			_, err = io.Copy(io.Discard, resp.Body)
			return err
		})
	}
	return written, stop
}

func checkSecurityBehavior(t *testing.T, bed *testbed.Testbed, when string, want securityBehavior) {
	t.Helper()
	for _, host := range bed.Peers() {
		if got := observeSecurityBehavior(t, bed, host); got != want {
			t.Errorf("%s, host %s:\ngot  %+v\nwant %+v", when, host, got, want)
		}
	}
}

func observeSecurityBehavior(t *testing.T, bed *testbed.Testbed, host testbed.Host) (b securityBehavior) {
	kube, err := bed.Cluster().Client(host.Addr())
	testbed.Must(t, err)
	_, err = kube.RESTClient().Get().AbsPath("/debug/pprof/heap").DoRaw(t.Context())
	if b.profiling = err == nil; !apierrors.IsNotFound(err) {
		testbed.Must(t, err)
	}
	_, err = kube.CoreV1().Pods(namespace).Create(t.Context(), &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: "privileged"},
		Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "none", SecurityContext: &corev1.SecurityContext{Privileged: new(true)}}}},
	}, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
	if b.privilegedPods = err == nil; !apierrors.IsForbidden(err) {
		testbed.Must(t, err)
	}
	b.yearLongTokens = podTokenLifetime(t, kube) > 2*time.Hour

	acceptsTLS12 := func(port string, suites ...uint16) bool {
		conn, err := bed.Fleet.Dial(t.Context(), "tcp", net.JoinHostPort(host.Addr(), port))
		testbed.Must(t, err)
		defer conn.Close()
		return tls.Client(conn, &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12, CipherSuites: suites}).HandshakeContext(t.Context()) == nil
	}
	const cbc = tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA
	b.apiCBC, b.nodeCBC = acceptsTLS12("6443", cbc), acceptsTLS12("10250", cbc)
	b.apiTLS12, b.nodeTLS12 = acceptsTLS12("6443"), acceptsTLS12("10250")

	var configz struct {
		KubeletConfig struct {
			SeccompDefault bool
			PodPidsLimit   int
		}
	}
	raw, err := kube.RESTClient().Get().AbsPath("/api/v1/nodes", host.Name(), "proxy/configz").DoRaw(t.Context())
	testbed.Must(t, err)
	testbed.Must(t, json.Unmarshal(raw, &configz))
	b.seccompDefault, b.podPIDLimit = configz.KubeletConfig.SeccompDefault, max(configz.KubeletConfig.PodPidsLimit, 0)
	return b
}

// podTokenLifetime requests a token as a node does for a pod's default volume, and reads the token's own expiry.
func podTokenLifetime(t *testing.T, kube kubernetes.Interface) time.Duration {
	pods, err := kube.CoreV1().Pods(namespace).List(t.Context(), metav1.ListOptions{LabelSelector: "app=hello"})
	testbed.Must(t, err)
	pod := pods.Items[0]
	token, err := kube.CoreV1().ServiceAccounts(namespace).CreateToken(t.Context(), pod.Spec.ServiceAccountName, &authenticationv1.TokenRequest{
		Spec: authenticationv1.TokenRequestSpec{
			ExpirationSeconds: new(int64(3607)),
			BoundObjectRef:    &authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: "Pod", Name: pod.Name},
		},
	}, metav1.CreateOptions{})
	testbed.Must(t, err)
	payload, err := base64.RawURLEncoding.DecodeString(strings.Split(token.Status.Token, ".")[1])
	testbed.Must(t, err)
	var claims struct{ Iat, Exp int64 }
	testbed.Must(t, json.Unmarshal(payload, &claims))
	return time.Duration(claims.Exp-claims.Iat) * time.Second
}
