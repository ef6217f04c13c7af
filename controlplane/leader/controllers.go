package leader

import (
	"cmp"
	"context"
	"net/netip"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/auth/controllerauth"
	"github.com/tripod-cluster/tripod/controllers"
	"github.com/tripod-cluster/tripod/controllers/loadbalancer"
	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
)

// runControllers activates the standby scheduler and then runs the controllers. The controller manager supervises each
// controller, so an error returned here affects all of them.
func (t *Term) runControllers(ctx context.Context, ready func()) error {
	r := t.runner
	s := r.standbys.take(ctx)
	if s == nil {
		return nil
	}
	defer s.stop()
	defer context.AfterFunc(ctx, func() { s.cancel(nil) })()
	r.Metrics.current.Store(s.metrics)
	if err := s.activate(r.Log); err != nil {
		return err
	}
	m, err := r.newControllerManager(s.informers, s.metrics)
	if err != nil {
		return err
	}
	r.mu.Lock()
	t.controllerManager, t.scheduler, t.caches = m, s.scheduler, s.informers
	r.mu.Unlock()
	ready()
	s.run("controllers", m.Run)
	return context.Cause(s.ctx)
}

func (r *Runner) newControllerManager(factory informers.SharedInformerFactory, metrics prometheus.Registerer) (*controllers.Manager, error) {
	api := r.API.Server()
	conf := configAs(api, controllerauth.ManagerUser)
	ca, err := r.PKI.Authority()
	if err != nil {
		return nil, err
	}
	nets, err := r.Identity.Cluster.Networks()
	if err != nil {
		return nil, err
	}
	usage, err := newQuotaUsageFunc(factory)
	if err != nil {
		return nil, err
	}
	sign, trusts, err := newServiceAccountTokenSigner(r.PKI)
	if err != nil {
		return nil, err
	}
	check, err := newAdmissionPolicyTypeChecker(conf)
	if err != nil {
		return nil, err
	}
	limited := rest.CopyConfig(conf)
	if qps := r.Config.ControllerQPS; qps > 0 {
		limited.QPS, limited.Burst = qps, cmp.Or(r.Config.ControllerBurst, max(1, int(2*qps)))
	}
	balancer, err := r.loadBalancerConfig()
	if err != nil {
		return nil, err
	}
	features, err := r.FeatureControllers()
	if err != nil {
		return nil, err
	}
	controlPlane := r.apiServerNamesAndIPs(nets.Services)
	controlPlane.ProtectAPINames, controlPlane.Ledger = api.Hardened(), CSRLedger{r.Ledger}
	return controllers.New(controllers.Config{
		RestConfig: limited, Informers: factory, QuotaUsage: usage, SignAccountToken: sign, TrustsAccountKey: trusts, PolicyCheck: check,
		Signer: ca.Key, CACert: ca.Chain(), RootCA: ca.TrustPEM(), ClusterCIDRs: nets.Pods, AddPodCIDR: api.AddPodCIDR,
		NodeMonitorGracePeriod: time.Duration(r.Config.NodeMonitorGracePeriod),
		NodeLiveness:           r.NodeLiveness,
		TokenFor:               api.ControllerTokens(),
		Inventory:              api.Inventory(),
		CreatesAreFenced:       func() bool { return api.FencesCreates() && allRun(r.Version, r.Raft.Members()) },
		LoadBalancer:           balancer,
		Features:               features,
		Disabled:               futureResources(api.FutureResources()).disabledControllers(),
		Paused:                 r.Paused,
		VolumeRestorer:         r.VolumeRestorer,
		KeptForBackup:          r.KeptForBackup,
		Ceph:                   r.Ceph,
		ControlPlane:           controlPlane,
		Workers:                r.Config.Workers, Log: r.Log, Registerer: metrics,
	})
}

// restartOnCAChange wraps f so that it restarts whenever this peer's CAs change. Controllers sign with, and publish, the
// CAs that they were started with.
func (t *Term) restartOnCAChange(f func(context.Context, func()) error) func(context.Context, func()) error {
	return func(ctx context.Context, ready func()) error {
		for {
			changed := t.runner.CAChanged()
			runCtx, cancel := context.WithCancel(ctx)
			go func() {
				defer cancel()
				select {
				case <-changed:
				case <-runCtx.Done():
				}
			}()
			err := f(runCtx, ready)
			cancel()
			select {
			case <-changed:
				if ctx.Err() == nil {
					continue
				}
			default:
			}
			return err
		}
	}
}

// loadBalancerConfig returns the configuration of the LoadBalancer controller: the addresses that it must not assign,
// which are the virtual IP and the pod and Service CIDRs.
func (r *Runner) loadBalancerConfig() (c loadbalancer.Config, err error) {
	nets, err := r.Identity.Cluster.Networks()
	if err != nil {
		return c, err
	}
	c.Networks = nets.All()
	if r.Identity.Cluster.VIP != "" {
		vip, err := netip.ParseAddr(r.Identity.Cluster.VIP)
		if err != nil {
			return c, err
		}
		c.Reserved = append(c.Reserved, vip)
	}
	return c, nil
}

// apiServerNamesAndIPs tells the CSR approver which names and addresses belong to the API.
func (r *Runner) apiServerNamesAndIPs(services []netip.Prefix) controllers.ControlPlane {
	vip, _ := netip.ParseAddr(r.Identity.Cluster.VIP) // the zero value if there is none
	return controllers.ControlPlane{ServiceCIDRs: services, VIP: vip, APINames: r.PKI.APINames, SourceKey: apiserver.SourceAddressKey, Peers: func() []controllers.ControlPlanePeer {
		var peers []controllers.ControlPlanePeer
		for _, m := range r.Raft.Members() {
			if addr, err := netip.ParseAddr(hostport.Host(m.PeerAddr)); err == nil {
				peers = append(peers, controllers.ControlPlanePeer{Name: m.Name, Address: addr.Unmap()})
			}
		}
		return peers
	}}
}
