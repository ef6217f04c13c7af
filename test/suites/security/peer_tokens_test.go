//go:build cluster

package security

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestPeerTokensAndApplications_OutOfReachOfClusterAdmin(t *testing.T) {
	const peerGroup = "system:bootstrappers:tripod:peers"
	bootHosts(t, 2)
	first, second, server := bed.Host(1), bed.Host(2), "https://"+bed.Host(1).Addr()+":6443"
	preshared := first.Run(t, "controld token generate --role peer | tee /root/peer.token") + "@" + bed.Host(1).Addr()
	first.Run(t, "controld init --token-file /root/peer.token")
	first.ExpectFailure(t, "controld token | grep tripod1.peer")
	singleUse := first.Run(t, "controld token --role peer -o token")
	wantJoin := func(t *testing.T, c credential, status int, text string) {
		t.Helper()
		if got, body := c.httpStatus(t, http.MethodPost, server, membershipapi.JoinPath); got != status || !strings.Contains(body, text) {
			t.Errorf("got %d and %q, want %d and %q", got, body, status, text)
		}
	}

	const listTokens = "controld token list | tr -s ' '"
	presharedID, singleUseID := strings.Split(preshared, ".")[2], strings.Split(singleUse, ".")[2]
	first.Run(t, listTokens, presharedID+" peer 1 2", singleUseID+" peer 1 2")

	t.Run("reading Secrets", func(t *testing.T) {
		data := first.Run(t, `kubectl get secrets -A -o go-template='{{range .items}}{{range .data}}{{base64decode .}} {{end}}{{end}}'`)
		for _, line := range []string{preshared, singleUse} {
			if id, secret, _ := strings.Cut(joinTokenCredential(t, line).bearer, "."); !strings.Contains(data, id) || strings.Contains(data, secret) {
				t.Errorf("got the Secrets %q, want the ID %s without its secret", data, id)
			}
		}
	})
	t.Run("impersonation", func(t *testing.T) {
		config := first.RESTConfig(t)
		admin := certificateCredential(t, config.CertData, config.KeyData)
		admin.header = http.Header{"Impersonate-User": {"system:bootstrap:" + singleUseID}, "Impersonate-Group": {peerGroup, "system:masters"}}
		wantJoin(t, admin, http.StatusForbidden, "only with a peer token")
	})
	t.Run("a token made as a Secret", func(t *testing.T) {
		first.Run(t, `kubectl -n kube-system create secret generic bootstrap-token-forged --type bootstrap.kubernetes.io/token --from-literal token-id=forged \
  --from-literal token-secret=0123456789abcdef --from-literal usage-bootstrap-authentication=true --from-literal auth-extra-groups=`+peerGroup)
		forged := credential{bearer: "forged.0123456789abcdef"}
		poll.UntilNoError(t, time.Minute, "the API server knows the token", func() error {
			if status, _ := forged.httpStatus(t, http.MethodGet, server, "/version"); status != http.StatusOK {
				return fmt.Errorf("got status %d", status)
			}
			return nil
		})
		first.Run(t, listTokens, "forged node unlimited never")
		wantJoin(t, forged, http.StatusForbidden, "only with a peer token")
	})
	t.Run("an application made as a Secret", func(t *testing.T) {
		first.Run(t, `controld applications
echo '{apiVersion: v1, kind: Namespace, metadata: {name: forged}}' | gzip >/root/manifests
kubectl -n kube-system create secret generic application-forged --type tripod.dev/application --from-file /root/manifests --from-literal 'record={"stamp":"1"}'
mkdir -p /var/lib/controld/applications
printf 'apiVersion: v1\nkind: Namespace\nmetadata: {name: genuine}\n' >/var/lib/controld/applications/genuine.yaml`)
		first.Await(t, "kubectl get namespace genuine")
		first.ExpectFailure(t, "kubectl get namespace forged", "NotFound")
		first.ExpectFailure(t, "kubectl -n kube-system get secret application-genuine", "NotFound")
	})
	t.Run("a release before 0.2.0", func(t *testing.T) {
		old := joinTokenCredential(t, singleUse)
		old.header = http.Header{peer.JoinKubernetesHeader: nil}
		wantJoin(t, old, http.StatusBadRequest, "too old")
	})
	t.Run("an interrupted single-use join", func(t *testing.T) {
		// A file in place of the PKI directory stops the join after the token was used, but before the host has an identity.
		second.ExpectFailure(t, "mkdir -p /var/lib/controld; touch /var/lib/controld/pki; controld join "+singleUse, "/var/lib/controld/pki")
		wantJoin(t, joinTokenCredential(t, singleUse), http.StatusConflict, "already been used")
		second.Run(t, "rm /var/lib/controld/pki; controld join "+singleUse, "This host is a peer now")
		second.Run(t, listTokens, singleUseID+" peer 0 2")
		second.Run(t, "controld applications", "genuine")
		first.Await(t, "grep -rh "+membershipapi.JoinPath+" /var/lib/controld/audit", `"username":"system:bootstrap:`+singleUseID)

		first.Run(t, "controld member remove "+bed.Host(2).Name())
		second.ExpectFailure(t, "controld join --reset "+singleUse, "already been used")
	})
	t.Run("a pre-shared token", func(t *testing.T) {
		second.Run(t, "controld join --reset "+preshared, "This host is a peer now")
		wantJoin(t, joinTokenCredential(t, preshared), http.StatusConflict, "already been used")
		first.Run(t, "kubectl -n kube-system delete secret bootstrap-token-"+presharedID)
		first.ExpectFailure(t, listTokens+" | grep "+presharedID)
		wantJoin(t, joinTokenCredential(t, preshared), http.StatusUnauthorized, "")
	})
}
