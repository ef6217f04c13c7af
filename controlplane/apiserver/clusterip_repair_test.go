package apiserver

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestClusterIPRepair_OutlastsFailedFirstPasses(t *testing.T) {
	const address = "10.96.0.7"
	client := fake.NewClientset(
		&networkingv1.ServiceCIDR{ObjectMeta: metav1.ObjectMeta{Name: "kubernetes"}, Spec: networkingv1.ServiceCIDRSpec{CIDRs: []string{"10.96.0.0/24"}}},
		&v1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web"}, Spec: v1.ServiceSpec{ClusterIP: address, ClusterIPs: []string{address}}})
	attempts := 0
	client.PrependReactor("create", "ipaddresses", func(clienttesting.Action) (bool, runtime.Object, error) {
		if attempts++; attempts <= 3 {
			return true, nil, errors.New("no quorum")
		}
		return false, nil, nil
	})
	f := informers.NewSharedInformerFactory(client, 0)
	f.Core().V1().Services().Informer()
	f.Networking().V1().ServiceCIDRs().Informer()
	f.Networking().V1().IPAddresses().Informer()

	ctx, cancel := context.WithCancel(t.Context())
	var repair sync.WaitGroup
	defer repair.Wait()
	defer cancel()
	f.Start(ctx.Done())
	repair.Go(func() { runClusterIPRepair(ctx, client, f, time.Millisecond) })
	poll.UntilNoError(t, 30*time.Second, "the Service's IPAddress", func() error {
		_, err := client.NetworkingV1().IPAddresses().Get(ctx, address, metav1.GetOptions{})
		return err
	})
}
