package revocation_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	certv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/features/security/kubeconfig"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// command returns what `controld kubeconfig` uses.
func (p runningPeer) command(t *testing.T) *kubeconfig.Peer {
	k, err := kubeconfig.Open(p.Config)
	must(t, err)
	k.UseDaemon(t.Context(), p.admin, func(reason error) { t.Errorf("a certificate was not recorded: %v", reason) })
	return k
}

func (p runningPeer) newKubeconfig(t *testing.T, user string, groups ...string) (path string, _ *rest.Config) {
	file, err := p.command(t).New(user, groups, time.Hour, time.Now())
	must(t, err)
	path = filepath.Join(t.TempDir(), "kubeconfig")
	must(t, os.WriteFile(path, file, 0o600))
	config, err := clientcmd.RESTConfigFromKubeConfig(file)
	must(t, err)
	return path, p.config(config.CertData, config.KeyData)
}

func (p runningPeer) approve(t *testing.T, csr *certv1.CertificateSigningRequest, key []byte) (*rest.Config, error) {
	csr.Status.Conditions = []certv1.CertificateSigningRequestCondition{{Type: certv1.CertificateApproved, Status: corev1.ConditionTrue}}
	_, err := p.root.CertificatesV1().CertificateSigningRequests().UpdateApproval(t.Context(), csr.Name, csr, metav1.UpdateOptions{})
	must(t, err)
	return p.awaitCertificate(t, csr.Name, key)
}

func (p runningPeer) checkUser(t *testing.T) {
	const signer = certv1.KubeAPIServerClientSignerName
	path, fromCommand := p.newKubeconfig(t, "ann", "system:masters")
	csr, key := submit(t, p.root, signer, "ann", "dev")
	fromCSR, err := p.approve(t, csr, key)
	must(t, err)
	used, unused := p.unrecorded(t, "ann", "dev"), p.unrecorded(t, "ann", "dev")
	_, bob := p.newKubeconfig(t, "bob")
	for _, config := range []*rest.Config{fromCommand, fromCSR, used} {
		wantAccepted(t, config)
	}
	p.wantListed(t, "ann", "command:valid", "csr:valid", "seen:valid")
	pending, pendingKey := submit(t, client(t, fromCommand), signer, "spare", "dev")

	ann := securityapi.RevokeRequest{Name: "ann"}
	_, err = hostapi.Call(hostapi.WithDryRun(t.Context()), p.admin, securityapi.RevokeUserRoute, ann)
	must(t, err)
	wantAccepted(t, fromCommand)
	result, err := hostapi.Call(t.Context(), p.admin, securityapi.RevokeUserRoute, ann)
	must(t, err)
	if result.Certificates != 3 || !result.Known || len(result.Gaps) > 0 {
		t.Errorf("got %+v, want three certificates and no gap", result)
	}
	for what, config := range map[string]*rest.Config{"command": fromCommand, "CSR": fromCSR, "used": used, "never used": unused} {
		wantRevoked(t, what, config, `user "ann" was revoked`)
	}
	wantAccepted(t, bob)
	for _, now := range []time.Time{time.Now(), time.Now().Add(50 * time.Minute)} {
		_, err = p.command(t).RenewUserFile(path, now, true)
		wantError(t, "a renewal", err, "was revoked")
	}
	_, err = p.approve(t, pending, pendingKey)
	wantError(t, "a CSR from before the revocation", err, "was revoked")

	path, fromCommand = p.newKubeconfig(t, "ann", "dev")
	csr, key = submit(t, p.root, signer, "ann", "dev")
	fromCSR, err = p.approve(t, csr, key)
	must(t, err)
	wantAccepted(t, fromCommand)
	wantAccepted(t, fromCSR)
	if renewal, err := p.command(t).RenewUserFile(path, time.Now().Add(50*time.Minute), false); err != nil || !renewal.Changed {
		t.Errorf("got %+v and %v, want the new file renewed", renewal, err)
	}
	p.wantListed(t, "ann", "command:revoked", "command:valid", "command:valid", "csr:revoked", "csr:valid", "seen:revoked")
	p.wantInTimeline(t, "user ann", "Issued a certificate (csr)")
	p.wantInTimeline(t, "user ann", "Revoked all certificates")

	if result, err := hostapi.Call(t.Context(), p.admin, securityapi.RevokeUserRoute, securityapi.RevokeRequest{Name: "anm"}); err != nil || result.Known {
		t.Errorf("got %+v and %v, want a mistyped name reported as unknown", result, err)
	}
	for name, want := range map[string]string{"": "empty", "break-glass": "reserved", "system:node:n": "controld node remove n"} {
		_, err := hostapi.Call(t.Context(), p.admin, securityapi.RevokeUserRoute, securityapi.RevokeRequest{Name: name})
		wantError(t, name, err, want)
	}
}

func (p runningPeer) checkAdmin(t *testing.T) {
	newAdmin := func() *rest.Config {
		must(t, hostapi.Do(t.Context(), p.admin, admincredential.SyncRoute, hostapi.None{}))
		groups, err := p.command(t).AdminGroups()
		must(t, err)
		_, config := p.newKubeconfig(t, kubeconfig.AdminUser, groups...)
		wantAccepted(t, config)
		return config
	}
	current, beforeHardening := newAdmin(), p.unrecorded(t, kubeconfig.AdminUser, "system:masters")
	_, err := hostapi.Call(t.Context(), p.admin, securityapi.RevokeUserRoute, securityapi.RevokeRequest{Name: kubeconfig.AdminUser})
	must(t, err)
	wantRevoked(t, "the admin", current, "was revoked")
	wantRevoked(t, "the admin from before hardening", beforeHardening, "was revoked")
	wantAccepted(t, p.unrecorded(t, "break-glass", "system:masters"))

	current = newAdmin()
	must(t, hostapi.Do(t.Context(), p.admin, admincredential.RevokeRoute, hostapi.None{}))
	wantRevoked(t, "after the command of 0.2.0", current, "was revoked")
}
