package apiserver

import (
	"context"
	"log/slog"
	"time"

	genericapiserver "k8s.io/apiserver/pkg/server"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	ipcontroller "k8s.io/kubernetes/pkg/registry/core/service/ipallocator/controller"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	clusterIPRepairInterval = 3 * time.Minute // as upstream
	maxClusterIPRepairPause = 30 * time.Minute
)

// repairClusterIPs replaces upstream's controller that keeps the IPAddresses consistent with the Services, which ends if
// its first pass fails. If that pass was only slow, both run, as the controllers of several peers do.
func (s *Server) repairClusterIPs(ctx genericapiserver.PostStartHookContext) {
	client, err := kubernetes.NewForConfig(ctx.LoopbackClientConfig)
	if err != nil {
		slog.Error("cannot start the repair of cluster IPs; restart controld", "err", err)
		return
	}
	runClusterIPRepair(ctx, client, s.gate.informers, startHookPause)
}

// runClusterIPRepair doubles the pause after each failed controller, because the informers keep its event handlers.
func runClusterIPRepair(ctx context.Context, client kubernetes.Interface, f informers.SharedInformerFactory, pause time.Duration) {
	stop := make(chan struct{})
	context.AfterFunc(ctx, func() { close(stop) })
	for ; delay.Sleep(ctx, pause); pause = min(2*pause, maxClusterIPRepairPause) {
		networking := f.Networking().V1()
		ipcontroller.NewRepairIPAddress(clusterIPRepairInterval, client, f.Core().V1().Services(), networking.ServiceCIDRs(), networking.IPAddresses()).
			RunUntil(func() {}, stop)
	}
}
