package nodeipam

import (
	"net/netip"
	"regexp"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

func TestPodNetwork_IsPublishedWhereCalicoReadsIt(t *testing.T) {
	pods := []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16"), netip.MustParsePrefix("fd00:244::/56")}
	existing := func(labels map[string]string) []apiruntime.Object {
		return []apiruntime.Object{&corev1.ConfigMap{Data: map[string]string{"ClusterConfiguration": "podSubnet: 10.1.0.0/16"},
			ObjectMeta: metav1.ObjectMeta{Namespace: "kube-system", Name: "kubeadm-config", Labels: labels}}}
	}
	published := func(t *testing.T, c *runtimetest.Cluster) string {
		m, err := c.CoreV1().ConfigMaps("kube-system").Get(t.Context(), "kubeadm-config", metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		return regexp.MustCompile(`podSubnet: .*`).FindString(m.Data["ClusterConfiguration"])
	}
	for name, objects := range map[string][]apiruntime.Object{"a new cluster": nil, "the networks have changed": existing(map[string]string{managedByLabel: managedBy})} {
		t.Run(name, func(t *testing.T) {
			c := runtimetest.New(t, objects...)
			c.Run(t, map[string]runtime.Builder{"nodeipam": func(q runtime.Queue) (runtime.Controller, error) { return New(c.Deps(), q, pods, nil) }})
			runtimetest.Eventually(t, func() string {
				if got, want := published(t, c), "podSubnet: 10.244.0.0/16,fd00:244::/56"; got != want {
					return "got " + got + ", want " + want
				}
				return ""
			})
		})
	}
	c := runtimetest.New(t, existing(nil)...)
	if err := (&controller{client: c.Deps().Client}).syncKubeadmConfigMap(t.Context(), pods); err != nil || c.Writes() != 0 {
		t.Errorf("the operator's ConfigMap: got %v and %d writes, want it left alone", err, c.Writes())
	}
}
