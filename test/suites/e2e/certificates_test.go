//go:build cluster

package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/tripod-cluster/tripod/features/security/securityapi"
)

// certificates are what `controld certificates` shows on host i.
func certificates(i int) (securityapi.AllCertificates, error) {
	var c securityapi.AllCertificates
	out, err := tryIn(i, "controld certificates -o json")
	if err != nil {
		return c, err
	}
	return c, json.Unmarshal([]byte(out), &c)
}

// whoami returns the user that a kubeconfig authenticates as on a new connection.
func whoami(t *testing.T, kubeconfig string) (authenticationv1.UserInfo, error) {
	t.Helper()
	cfg, err := clientcmd.RESTConfigFromKubeConfig([]byte(kubeconfig))
	if err != nil {
		t.Fatal(err)
	}
	cfg.Dial = dial
	c, err := kubernetes.NewForConfig(cfg)
	if err != nil {
		t.Fatal(err)
	}
	r, err := c.AuthenticationV1().SelfSubjectReviews().Create(t.Context(), &authenticationv1.SelfSubjectReview{}, metav1.CreateOptions{})
	if err != nil {
		return authenticationv1.UserInfo{}, err
	}
	return r.Status.UserInfo, nil
}

// TestCARotation_NoDowntime checks that kubeconfigs from before and after a rotation work, peers renew their
// certificates automatically, nodes stay ready, and neither an open nor a new kubectl exec fails.
func TestCARotation_NoDowntime(t *testing.T) {
	whole(t)
	user := func(i int, name string) string {
		t.Helper()
		return in(t, i, "controld kubeconfig --user "+name+" --group e2e-devs --lifetime 1h")
	}
	before := user(1, "ann")
	checkUser := func(kubeconfig, name string) error {
		u, err := whoami(t, kubeconfig)
		if err == nil && (u.Username != name || len(u.Groups) != 2 || u.Groups[0] != "e2e-devs") {
			err = fmt.Errorf("authenticated as %v", u)
		}
		return err
	}
	if err := checkUser(before, "ann"); err != nil {
		t.Fatal(err)
	}
	old, err := certificates(1)
	if err != nil {
		t.Fatal(err)
	}
	ns := namespace(t)
	apply(t, ns, inside)
	waitReady(t, ns, "app=app", 1)
	var streams []*process
	for i := 1; i <= hosts; i++ {
		p := start(t, kubectlVia(i, ns, "exec", "app", "--", "sh", "-c", "echo started; until [ -e /tmp/end ]; do sleep 0.5; done; echo finished")...)
		p.prints(t, "started")
		streams = append(streams, p)
	}
	in(t, 2, "controld certificates rotate")
	want := old.Authorities[0].Generation + 1
	eventually(t, time.Minute, "all peers have certificates from the new CAs", func() error {
		if err := checkUser(before, "ann"); err != nil {
			t.Errorf("the old kubeconfig fails during the rotation: %v", err)
		}
		for i := 1; i <= hosts; i++ {
			c, err := certificates(i)
			if err != nil {
				return err
			}
			for _, p := range c.Peers {
				for _, x := range p.Certificates {
					if x.Generation != want {
						return fmt.Errorf("host %d says that %s of %s is of generation %d", i, x.Name, p.Name, x.Generation)
					}
				}
			}
		}
		return nil
	})
	for i := 1; i <= hosts; i++ {
		eventually(t, time.Minute, fmt.Sprintf("a kubeconfig that host %d makes", i), func() error { return checkUser(user(i, "ben"), "ben") })
	}
	if err := checkUser(before, "ann"); err != nil {
		t.Errorf("the old kubeconfig fails after the rotation: %v", err)
	}
	kubectl(t, "-n", ns, "exec", "app", "--", "touch", "/tmp/end")
	for _, p := range streams {
		if code := p.exits(t); code != 0 || !strings.Contains(p.output(), "finished") {
			t.Errorf("%s: got exit code %d and output %q, want it to finish after the rotation", p.what, code, p.output())
		}
	}
	in(t, 1, "controld kubeconfig --renew /etc/controld/admin.kubeconfig && KUBECONFIG=/etc/controld/admin.kubeconfig kubectl get --raw /readyz")
	whole(t)
}
