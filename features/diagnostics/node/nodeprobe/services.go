package nodeprobe

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"syscall"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/dataplane/announce"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor/hostprobe"
)

func (p *Prober) probeService(ctx context.Context, dial dialFunc, allPeersServe bool) health.Result {
	service := p.cfg.APIService()
	if !service.IsValid() {
		return health.CheckService.Incomplete("the node has not received the Services yet")
	}
	switch err := hostprobe.Connect(ctx, dial, service); {
	case err == nil:
		return health.CheckService.Pass("")
	case !allPeersServe:
		return health.CheckService.Skip("the probe uses the Service default/kubernetes, and some peers behind it are not serving")
	default:
		return health.CheckService.Found(health.Newf(health.ServiceUnreachable, p.cfg.Node, "pods cannot connect to the Service default/kubernetes: %v", err))
	}
}

func (p *Prober) probeLoadBalancers(ctx context.Context, dial dialFunc, targets []doctor.LoadBalancer) []health.Result {
	return slices.Concat(health.Map(targets, func(target doctor.LoadBalancer) []health.Result {
		// The node's own Service rules handle the connection, so it says nothing about the announcement.
		return []health.Result{p.probeAnnouncement(ctx, target), p.probeLoadBalancerPorts(ctx, dial, target)}
	})...)
}

func (p *Prober) probeAnnouncement(ctx context.Context, target doctor.LoadBalancer) health.Result {
	check := health.CheckLoadBalancers
	const noOtherNode = "no second node is on the network of an address to verify its announcement"
	switch {
	case !target.L2:
		return check.Skip("announcements by BGP or by another load balancer cannot be verified from inside the cluster")
	case target.Announcer == p.cfg.Node:
		return check.Skip(noOtherNode)
	}
	switch claimants, err := hostprobe.Claimants(ctx, target.Address); {
	case len(claimants) > 0:
		return check.Pass("")
	case target.Announcer == "":
		return p.loadBalancerFailure(target, "no node that responds announces it")
	case errors.Is(err, announce.ErrNoNetwork):
		return check.Skip(noOtherNode)
	case err != nil:
		return check.Incomplete("cannot send an ARP or NDP request: " + err.Error())
	}
	return p.loadBalancerFailure(target, target.Announcer+" announces it, but ARP or NDP requests get no answer")
}

// probeLoadBalancerPorts passes if any port accepts a connection, because Services often list ports that are not in use.
func (p *Prober) probeLoadBalancerPorts(ctx context.Context, dial dialFunc, target doctor.LoadBalancer) health.Result {
	check := health.CheckLoadBalancers
	errs := health.Map(target.Ports, func(port uint16) error { return hostprobe.Connect(ctx, dial, netip.AddrPortFrom(target.Address, port)) })
	switch {
	case len(errs) == 0:
		return check.Skip("the Service " + target.Service + " has no TCP port to connect to")
	case slices.Contains(errs, nil):
		return check.Pass("")
	case errors.Is(errs[0], syscall.ENETUNREACH) && !target.L2:
		return check.Skip("the node has no route to the address of the Service " + target.Service)
	case target.Restricted || p.cfg.Network.Other() != "":
		return check.Skip("the Service " + target.Service + " accepted no connection, which a network policy or its source ranges may intend")
	}
	return p.loadBalancerFailure(target, errs[0].Error())
}

func (p *Prober) loadBalancerFailure(target doctor.LoadBalancer, cause string) health.Result {
	return health.CheckLoadBalancers.Found(
		health.Newf(health.LoadBalancerUnreachable, p.cfg.Node, "the address %s of the Service %s is unreachable: %s", target.Address, target.Service, cause).
			WithSubject(target.Service + " " + target.Address.String()))
}
