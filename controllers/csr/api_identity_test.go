package csr

import (
	"crypto/x509"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	certv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

func TestSign_ManuallyApprovedRequestForAnAPIName(t *testing.T) {
	key, caPEM, _ := newCA(t)
	for name, tc := range map[string]struct {
		sans                option
		protect, wantSigned bool
	}{
		"API name":        {serving([]string{"Kubernetes"}), true, false},
		"wildcard":        {serving([]string{"*.default.svc"}), true, false},
		"added name":      {serving([]string{"api.example.com"}), true, false},
		"Service address": {serving(nil, "10.96.0.1"), true, false},
		"virtual IP":      {serving(nil, "192.0.2.10"), true, false},
		"webhook":         {serving([]string{"hook.shop.svc"}, "10.96.0.7"), true, true},
		"not hardened":    {serving([]string{"kubernetes"}), false, true},
	} {
		t.Run(name, func(t *testing.T) {
			csr := request(t, "manual", tc.sans)
			csr.Status.Conditions = []certv1.CertificateSigningRequestCondition{{Type: certv1.CertificateApproved, Status: corev1.ConditionTrue, LastUpdateTime: metav1.Now()}}
			c := runtimetest.New(t, csr)
			c.Run(t, map[string]runtime.Builder{"csr": func(q runtime.Queue) (runtime.Controller, error) {
				return NewWithControlPlane(c.Deps(), q, key, caPEM, time.Hour, ControlPlane{
					ProtectAPINames: tc.protect, VIP: netip.MustParseAddr("192.0.2.10"), ServiceCIDRs: []netip.Prefix{netip.MustParsePrefix("10.96.0.0/12")},
					APINames: func() ([]string, error) { return []string{"api.example.com"}, nil },
				})
			}})
			runtimetest.Eventually(t, func() string {
				got := get(t, c, "manual")
				if signed, failed := len(got.Status.Certificate) > 0, outcomeOf(got).failed; signed != tc.wantSigned || failed == tc.wantSigned {
					return fmt.Sprintf("got signed=%v and failed=%v, want signed=%v", signed, failed, tc.wantSigned)
				}
				return ""
			})
		})
	}
}

func TestClaimedAPIName_NodeOnAPeerGetsOnlyThePeersNameAndAddress(t *testing.T) {
	cp := ControlPlane{
		ProtectAPINames: true, APINames: func() ([]string, error) { return []string{"192.0.2.1", "192.0.2.50", "api.example.com", "n1"}, nil },
		Peers: func() []Peer { return []Peer{{Name: "n1", Address: netip.MustParseAddr("192.0.2.1")}} },
	}
	for _, tc := range []struct{ name, address, want string }{
		{"n1", "192.0.2.1", ""},
		{"kubernetes", "192.0.2.1", "kubernetes"},
		{"api.example.com", "192.0.2.1", "api.example.com"},
		{"n1", "192.0.2.50", "192.0.2.50"},
	} {
		csr := request(t, "serving", serving([]string{tc.name}, tc.address), user("system:node:n1"))
		req := &x509.CertificateRequest{DNSNames: []string{tc.name}, IPAddresses: []net.IP{net.ParseIP(tc.address)}}
		if got, err := cp.claimedAPIName(csr, req); got != tc.want || err != nil {
			t.Errorf("%s and %s: got %q, %v, want %q", tc.name, tc.address, got, err, tc.want)
		}
	}
}
