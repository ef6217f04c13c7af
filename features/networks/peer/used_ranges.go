package peer

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/pool"
)

// usedRange is an address, a CIDR or a range of addresses that pods must not get.
type usedRange struct{ addresses, owner string }

type usedRanges []usedRange

func (u *usedRanges) add(owner string, addresses ...string) {
	for _, a := range addresses {
		*u = append(*u, usedRange{a, owner})
	}
}

// checkExpansion returns an error if an address that the expansion adds is in use.
func (u usedRanges) checkExpansion(current, expanded networks.Ranges) error {
	for _, used := range u {
		r, err := pool.ParseRange(used.addresses)
		if err != nil {
			continue // It is a host name, or an address that is not routable.
		}
		for i, larger := range expanded {
			// A range that overlaps the current network belongs to pods, or was accepted when the cluster was created.
			if whole := []pool.Range{r}; slices.Equal(r.Without(current[i]), whole) && !slices.Equal(r.Without(larger), whole) {
				return fmt.Errorf("%s overlaps %s, %s: choose a smaller pod network, or move those addresses first", larger, used.addresses, used.owner)
			}
		}
	}
	return nil
}

// usedRanges returns the addresses of hosts and Services, as far as the cluster knows them.
func (m *Manager) usedRanges(ctx context.Context) (used usedRanges, err error) {
	used.add("the virtual IP", m.Identity.Cluster.VIP)
	for _, p := range m.Raft.Status(ctx).Peers {
		host, _, _ := net.SplitHostPort(p.Member.PeerAddr)
		used.add("the address of peer "+p.Member.Name, host)
	}
	own, err := net.InterfaceAddrs()
	if err != nil {
		return nil, err
	}
	for _, a := range own {
		if network, ok := a.(*net.IPNet); ok {
			used.add("a network of this host", network.String(), network.IP.String())
		}
	}
	client, err := m.Client()
	if err != nil {
		return nil, err
	}
	for _, add := range []func(context.Context, kubernetes.Interface) error{used.addNodes, used.addServices, used.addAddressPools} {
		if err := add(ctx, client); err != nil {
			return nil, err
		}
	}
	return used, nil
}

func (u *usedRanges) addNodes(ctx context.Context, client kubernetes.Interface) error {
	nodes, err := client.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	for _, n := range nodes.Items {
		for _, a := range n.Status.Addresses {
			u.add("an address of node "+n.Name, a.Address)
		}
		if report := pool.ReadNodeReport(n.Annotations[pool.NodeReportKey], n.Status.DeclaredFeatures, n.Status.NodeInfo.BootID); report != nil {
			for _, p := range slices.Concat(report.Networks, report.Down) {
				u.add("a network of node "+n.Name, p.String())
			}
		}
	}
	return nil
}

func (u *usedRanges) addServices(ctx context.Context, client kubernetes.Interface) error {
	cidrs, err := client.NetworkingV1().ServiceCIDRs().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	for _, c := range cidrs.Items {
		u.add("the ServiceCIDR "+c.Name, c.Spec.CIDRs...)
	}
	services, err := client.CoreV1().Services(corev1.NamespaceAll).List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	for _, s := range services.Items {
		owner := "an address of the Service " + s.Namespace + "/" + s.Name
		u.add(owner, s.Spec.ExternalIPs...)
		for _, ingress := range s.Status.LoadBalancer.Ingress {
			u.add(owner, ingress.IP)
		}
	}
	return nil
}

func (u *usedRanges) addAddressPools(ctx context.Context, client kubernetes.Interface) error {
	b, err := client.CoreV1().RESTClient().Get().AbsPath("/apis", pool.Group, "v1/addresspools").SetHeader("Accept", "application/json").DoRaw(ctx)
	if apierrors.IsNotFound(err) {
		return nil
	}
	var pools struct {
		Items []struct {
			Metadata struct{ Name string }
			Spec     struct{ Addresses []string }
		}
	}
	if err == nil {
		err = json.Unmarshal(b, &pools)
	}
	for _, p := range pools.Items {
		u.add("the AddressPool "+p.Metadata.Name, p.Spec.Addresses...)
	}
	return err
}
