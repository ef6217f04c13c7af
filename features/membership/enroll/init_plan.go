package enroll

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/pool"
)

// plan chooses and checks the name, address and networks of a new cluster's first peer. It changes nothing.
func (o InitOptions) plan(ctx context.Context) (peer.Identity, health.Report) {
	id, report := chooseNameAndAddress(o.Config, o.Name, o.Advertise, o.Cluster.VIP, "")
	if err := checkNoEarlierPeer(o.Config.StateDir, peer.AdminKubeconfig); err != nil {
		report = append(report, failedCheck(health.CheckEarlierState, err, ""))
	}
	if _, err := o.initialMinor(); err != nil {
		report = append(report, failedCheck(health.CheckSettings, err, "see `controld init --help`"))
	}
	if err := o.Security.validate(); err != nil {
		report = append(report, failedCheck(health.CheckSettings, err, "see `controld init --help`"))
	}
	if _, err := o.PKI.firstGeneration(o.Config.StateDir, time.Now()); err != nil {
		report = append(report, failedCheck(health.CheckCertificates, err, "see `controld init --help`"))
	}
	address, err := netip.ParseAddr(id.Address)
	if err != nil { // the address check has failed, and the remaining checks depend on it
		return id, report
	}
	if id.Cluster, err = o.cluster(address); err != nil {
		return id, append(report, failedCheck(health.CheckSettings, err, "see `controld init --help` for the network flags"))
	}
	report = append(report, newNetworksCheck(id.Cluster))
	if vip := id.Cluster.VIP; vip != "" {
		result := health.CheckVirtualIP.Pass("no machine uses " + vip)
		if err := vipFree(ctx, vip); err != nil {
			result = failedCheck(health.CheckVirtualIP, err, "check that the interface on the virtual IP's network is up")
		}
		report = append(report, result)
	}
	if len(o.LoadBalancerAddresses) > 0 {
		result := health.CheckLoadBalancerRange.Pass("LoadBalancer Services will get addresses from " + strings.Join(o.LoadBalancerAddresses, ", "))
		if err := o.checkLoadBalancerAddresses(id.Cluster); err != nil {
			result = failedCheck(health.CheckLoadBalancerRange, err, "correct --load-balancer-addresses")
		} else if o.loadBalancerRangeContains(address) {
			result = health.CheckLoadBalancerRange.Warn("the load balancer range contains this host's address "+id.Address+", so it may also contain addresses of other machines",
				"use only free addresses in --load-balancer-addresses")
		}
		report = append(report, result)
	}
	return id, append(report, proxyCheck(id))
}

// newNetworksCheck is stricter than existingNetworksCheck, because a new cluster can still choose other CIDRs.
func newNetworksCheck(cluster peer.Cluster) health.Result {
	const override = "to keep the ranges, pass --ignore-preflight-errors networks"
	result := networksCheck(cluster, "choose other ranges with --service-cidr and --cluster-cidr")
	if result.Status == health.StatusFailed {
		result.Fix += "; " + override
		return result
	}
	n, err := cluster.Networks()
	own, listErr := addresses()
	if err = errors.Join(err, listErr); err == nil {
		err = checkHostNetworks(n, own)
	}
	if err != nil {
		return failedCheck(health.CheckNetworks, err, override)
	}
	return result
}

func (o InitOptions) loadBalancerRangeContains(address netip.Addr) bool {
	return slices.ContainsFunc(o.LoadBalancerAddresses, func(text string) bool {
		addresses, err := pool.ParseRange(text)
		return err == nil && addresses.Contains(address)
	})
}

// checkLoadBalancerAddresses refuses ranges that the load balancer controller would not use in full.
func (o InitOptions) checkLoadBalancerAddresses(cluster peer.Cluster) error {
	if len(o.LoadBalancerAddresses) > 0 && len(o.Config.LoadBalancerAddresses) > 0 {
		return fixableError{"both --load-balancer-addresses and loadBalancerAddresses in the configuration are set", "remove one of them"}
	}
	n, err := cluster.Networks()
	if err != nil {
		return err
	}
	for _, text := range o.LoadBalancerAddresses {
		addresses, err := pool.ParseRange(text)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(n.Services, func(cidr netip.Prefix) bool { return cidr.Addr().Is4() == addresses.First.Is4() }) {
			return errors.New("the cluster does not use the IP family of the load balancer range " + text)
		}
		for _, cidr := range n.All() {
			if cidr.Contains(addresses.First) || addresses.Contains(cidr.Addr()) {
				return fmt.Errorf("the load balancer range %s overlaps %s, a pod or Service CIDR", text, cidr)
			}
		}
	}
	return nil
}
