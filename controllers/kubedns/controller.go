package kubedns

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"
	networkinglisters "k8s.io/client-go/listers/networking/v1"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/controllers/runtime"
)

const (
	name = "kube-dns"
	key  = metav1.NamespaceSystem + "/" + name
	// defaultCIDR is the ServiceCIDR of the API servers' configuration.
	defaultCIDR = "kubernetes"
	// proxyNameLabel makes CNIs that replace kube-proxy ignore the Service. They would otherwise reject queries to an
	// address without endpoints before noded sees them.
	proxyNameLabel, proxyName = "service.kubernetes.io/service-proxy-name", "noded"

	descriptionKey = "kubernetes.io/description"
	description    = "The cluster's DNS. Every node answers at this address by itself; endpoints, if there are any, take over."
)

type controller struct {
	client   kubernetes.Interface
	services corelisters.ServiceLister
	cidrs    networkinglisters.ServiceCIDRLister
}

// New builds the controller.
func New(d runtime.Deps, q runtime.Queue) (runtime.Controller, error) {
	services, cidrs := d.Informers.Core().V1().Services(), d.Informers.Networking().V1().ServiceCIDRs()
	c := &controller{d.Client, services.Lister(), cidrs.Lister()}
	return runtime.Controller{
		Sources: []runtime.Source{
			runtime.On(cidrs.Informer(), runtime.Handlers[*networkingv1.ServiceCIDR]{Add: func(*networkingv1.ServiceCIDR) { q.Add(key) }}),
			// Any that goes may have had the address.
			runtime.On(services.Informer(), runtime.Handlers[*corev1.Service]{Delete: func(*corev1.Service) { q.Add(key) }}),
		},
		Reconcile: c.reconcile,
	}, nil
}

func (c *controller) reconcile(ctx context.Context, _ string) (time.Duration, error) {
	cidr, err := c.cidrs.Get(defaultCIDR)
	if apierrors.IsNotFound(err) {
		return 0, nil // comes with the first API server
	}
	if err != nil {
		return 0, err
	}
	all, err := c.services.List(labels.Everything())
	if err != nil {
		return 0, err
	}
	want := plan(cidr, all)
	if want == nil {
		if s, err := c.services.Services(metav1.NamespaceSystem).Get(name); err == nil {
			return 0, c.hideFromOtherProxies(ctx, s)
		}
		return 0, nil
	}
	_, err = c.client.CoreV1().Services(want.Namespace).Create(ctx, want, metav1.CreateOptions{})
	if apierrors.IsAlreadyExists(err) {
		return 0, runtime.Silent(err) // the cache will show it
	}
	if err != nil {
		return 0, fmt.Errorf("create service %s with address %s: %w", key, want.Spec.ClusterIP, err)
	}
	return 0, nil
}

// hideFromOtherProxies labels a Service that an earlier release created, unless the operator runs a server behind it.
func (c *controller) hideFromOtherProxies(ctx context.Context, s *corev1.Service) error {
	if _, named := s.Labels[proxyNameLabel]; named || len(s.Spec.Selector) > 0 || s.Annotations[descriptionKey] != description {
		return nil
	}
	backends, err := c.client.DiscoveryV1().EndpointSlices(s.Namespace).List(ctx, metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName + "=" + name})
	if err == nil && len(backends.Items) == 0 {
		s = s.DeepCopy()
		metav1.SetMetaDataLabel(&s.ObjectMeta, proxyNameLabel, proxyName)
		_, err = c.client.CoreV1().Services(s.Namespace).Update(ctx, s, metav1.UpdateOptions{})
	}
	if err != nil {
		return fmt.Errorf("label service %s: %w", key, err)
	}
	return nil
}

// plan is the Service to make; nil: none.
func plan(cidr *networkingv1.ServiceCIDR, all []*corev1.Service) *corev1.Service {
	addr := address(cidr)
	if addr == "" || slices.ContainsFunc(all, func(s *corev1.Service) bool {
		return s.Namespace == metav1.NamespaceSystem && s.Name == name || slices.Contains(s.Spec.ClusterIPs, addr)
	}) {
		return nil
	}
	port := func(name string, p corev1.Protocol) corev1.ServicePort {
		return corev1.ServicePort{Name: name, Protocol: p, Port: 53, TargetPort: intstr.FromInt32(53)}
	}
	return &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceSystem, Name: name,
			Labels:      map[string]string{"k8s-app": name, "kubernetes.io/cluster-service": "true", proxyNameLabel: proxyName},
			Annotations: map[string]string{descriptionKey: description}},
		Spec: corev1.ServiceSpec{ClusterIP: addr, Ports: []corev1.ServicePort{port("dns", corev1.ProtocolUDP), port("dns-tcp", corev1.ProtocolTCP)}},
	}
}

// address is where nodes answer; "": nowhere.
func address(cidr *networkingv1.ServiceCIDR) string {
	ranges, err := networks.ParseRanges(strings.Join(cidr.Spec.CIDRs, ","))
	if err != nil || len(ranges) == 0 || !networks.DNS(ranges[0]).IsValid() {
		return ""
	}
	return networks.DNS(ranges[0]).String()
}
