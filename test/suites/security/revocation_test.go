//go:build cluster

package security

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"k8s.io/client-go/tools/clientcmd"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// awaitStatus waits until a GET request has the given status.
func (c credential) awaitStatus(t *testing.T, url string, want int, within time.Duration) {
	t.Helper()
	poll.UntilEqual(t, within, "the status of "+url, want, func() int {
		status, _ := c.httpStatus(t, http.MethodGet, url, "")
		return status
	})
}

// checkRevokedUser needs three peers, the first of which is a node. The user's sessions are at another peer than the command.
func checkRevokedUser(t *testing.T) {
	const ann = "kubectl --kubeconfig /root/ann -n team "
	first, second := bed.Host(1), bed.Host(2)
	first.Await(t, "kubectl create namespace team")
	first.Run(t, `kubectl -n team create rolebinding devs --clusterrole edit --group dev
kubectl create clusterrolebinding dev-images --clusterrole tripod:image-puller --group dev
kubectl create clusterrolebinding dev-nodes --clusterrole system:kubelet-api-admin --group dev`)
	second.Run(t, "controld kubeconfig --user ann --group dev -o /root/ann; controld kubeconfig --user bob --group dev -o /root/bob")
	second.Await(t, ann+"run clock --image tripod.local/client:1 -- sh -c 'while sleep 1; do echo tick; done'")
	second.Run(t, ann+"wait --for condition=Ready --timeout 3m pod/clock")
	first.Run(t, "controld kubeconfig list | tr -s ' '", "ann dev command", "bob dev command")

	config, err := clientcmd.RESTConfigFromKubeConfig([]byte(second.Run(t, "cat /root/ann")))
	testbed.Must(t, err)
	certificate := certificateCredential(t, config.CertData, config.KeyData)
	refusals := map[string]int{
		"https://" + first.Addr() + ":6443/v2/":                   http.StatusUnauthorized,
		"https://" + first.Addr() + ":6443/tripod/v1/authorities": http.StatusUnauthorized,
		"https://" + first.Addr() + ":10250/pods":                 http.StatusForbidden,
	}
	for url := range refusals {
		certificate.awaitStatus(t, url, http.StatusOK, time.Minute)
	}
	units := ""
	for name, session := range map[string]struct{ command, output string }{
		"watch":   {"get pods --watch", "clock"},
		"exec":    {"exec clock -- sh -c 'echo open; sleep 3600'", "open"},
		"attach":  {"attach clock", "tick"},
		"logs":    {"logs --follow clock", "tick"},
		"forward": {"port-forward clock 18080:80", "Forwarding"},
	} {
		second.Run(t, fmt.Sprintf("systemd-run --quiet --unit ann-%s -p StandardOutput=file:/root/%[1]s.log %s", name, ann+session.command))
		second.Await(t, "cat /root/"+name+".log", session.output)
		second.Run(t, "systemctl is-active ann-"+name)
		units += " ann-" + name
	}

	first.Run(t, "controld kubeconfig revoke ann", "are revoked")
	second.Run(t, "timeout 2 sh -c 'while systemctl is-active --quiet"+units+"; do sleep 0.1; done' || { systemctl is-active"+units+"; false; }")
	for url, want := range refusals {
		certificate.awaitStatus(t, url, want, 2*time.Second)
	}
	for _, h := range []testbed.Host{first, second, bed.Host(3)} {
		second.ExpectFailure(t, ann+"--server https://"+h.Addr()+":6443 get --raw /api", `the certificate of user "ann" was revoked`)
	}
	second.ExpectFailure(t, "controld kubeconfig --renew /root/ann --yes", "was revoked")
	first.ExpectFailure(t, "controld kubeconfig list | grep '^ann '")
	second.Run(t, "kubectl --kubeconfig /root/bob -n team exec clock -- true")
	second.Run(t, "rm /root/ann; controld kubeconfig --user ann --group dev -o /root/ann; "+ann+"get pods; systemctl reset-failed 'ann-*' || true")
	first.Await(t, "cat /var/lib/controld/timeline/v1/command.jsonl | grep 'user ann'", "Revoked all certificates")

	// A peer that is down is named, and enforces the revocation when it returns.
	second.Run(t, "systemctl stop controld")
	first.Await(t, "kubectl get nodes")
	first.Run(t, "controld kubeconfig revoke bob 2>&1 || echo exit code $?", "peer "+second.Name()+" did not confirm", "exit code 2")
	second.Run(t, "systemctl start controld")
	second.Await(t, ann+"get pods")
	second.ExpectFailure(t, "kubectl --kubeconfig /root/bob get --raw /api", "was revoked")
	first.Run(t, "kubectl delete namespace team --wait=false")
}

// checkRemovedNode continues with the hosts of checkRevokedUser. It leaves a CA rotation unfinished.
func checkRemovedNode(t *testing.T) {
	const join = "noded join --node-name worker "
	first, other, worker := bed.Host(1), bed.Host(2), bed.Host(3)
	for _, h := range []testbed.Host{other, worker} {
		h.Run(t, "apt-get install -y -qq noded")
		h.ConfigureNode(t)
	}
	token := first.Run(t, "controld token --role node -o token")
	worker.Run(t, join+token)
	pair := []byte(worker.Run(t, "cat /var/lib/noded/pki/client.pem"))
	stolen, ownNode := certificateCredential(t, pair, pair), "https://"+first.Addr()+":6443/api/v1/nodes/worker"

	t.Log("a token cannot take the name of a node that is down, and a deleted Node registers again")
	worker.Run(t, "systemctl stop noded")
	first.Await(t, "kubectl get node worker", "NotReady")
	other.ExpectFailure(t, join+token, "belongs to a host with another address", "controld token --node-name worker")
	first.Run(t, "kubectl delete node worker")
	worker.Run(t, "systemctl start noded")
	first.Await(t, "kubectl wait --for condition=Ready node/worker")
	stolen.awaitStatus(t, ownNode, http.StatusOK, time.Minute)

	t.Log("a removed node cannot come back")
	const aptPassword = "sed -n '$s/.* //p' /etc/apt/auth.conf.d/tripod-supply.conf"
	download := func(password string) string {
		return "rm -f /tmp/index; /usr/lib/apt/apt-helper download-file https://apt:" + password + "@" + first.Addr() + ":6443/tripod/v1/apt/InRelease /tmp/index"
	}
	first.Run(t, "controld supply add /srv/repo")
	stolenPassword := worker.Await(t, aptPassword+" | grep .")
	worker.Await(t, download(stolenPassword))
	first.Run(t, "controld node remove worker", "is removed", "could join under another name", "still the peer "+worker.Name())
	stolen.awaitStatus(t, ownNode, http.StatusUnauthorized, 2*time.Second)
	worker.ExpectFailure(t, download(stolenPassword), "401")
	first.Await(t, download("$("+aptPassword+")"))
	worker.ExpectFailure(t, join+token, "does not accept this host's certificate", "controld token --node-name worker")
	worker.ExpectFailure(t, join+"--force "+token, "was removed from the cluster")
	first.ExpectFailure(t, "kubectl get node worker", "NotFound")

	t.Log("a token for its name admits a host, whose former certificate cannot renew during a CA rotation")
	worker.Run(t, join+"--force "+first.Run(t, "controld token --node-name worker -o token"), "node worker is Ready")
	first.Run(t, "controld certificates rotate --yes")
	const requests = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
	if status, body := stolen.httpStatus(t, http.MethodPost, "https://"+first.Addr()+":6443", requests); status != http.StatusUnauthorized {
		t.Errorf("got %d and %s for a renewal, want 401", status, body)
	}
}
