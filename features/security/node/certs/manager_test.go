package certs

import (
	"testing"
	"testing/synctest"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

func TestReportCertificates_AnnotatesANewAndARestoredNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kube := fake.NewClientset()
		nodes := kube.CoreV1().Nodes()
		ownNode := func() *v1.Node {
			if node, err := nodes.Get(t.Context(), "a", metav1.GetOptions{}); err == nil {
				return node
			}
			return &v1.Node{}
		}
		expectReport := func(within time.Duration, writeErr error) {
			t.Helper()
			time.Sleep(within)
			if got := ownNode().Annotations[pki.CertificatesAnnotation]; writeErr != nil || got != "[]" {
				t.Errorf("after %s: got %q, %v, want an empty list of certificates", within, got, writeErr)
			}
		}
		m := &Manager{Node: &feature.Node{Name: "a", Kube: kube}, Client: &bootstrap.Manager{}, Serving: &bootstrap.Manager{}}
		go m.reportCertificates(t.Context(), ownNode)
		time.Sleep(time.Second)

		node := &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "a", UID: "1"}}
		_, err := nodes.Create(t.Context(), node, metav1.CreateOptions{})
		expectReport(time.Second, err)

		node.Annotations = map[string]string{pki.CertificatesAnnotation: `[{"name":"client","generation":1}]`}
		_, err = nodes.Update(t.Context(), node, metav1.UpdateOptions{})
		expectReport(11*time.Second, err)
	})
}
