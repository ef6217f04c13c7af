package observe

import (
	"context"
	"fmt"
	"net/http"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/workload"
)

// loadBalancer is a Service of type LoadBalancer, and the bridge of its address's segment.
type loadBalancer struct {
	service, bridge, address string
}

func (o *Observer) findLoadBalancers(ctx context.Context) error {
	o.loadBalancers = []loadBalancer{{service: "web", bridge: driver.FirstBridge}, {service: "web-second", bridge: driver.SecondBridge}}
	for i, lb := range o.loadBalancers {
		service, err := o.driver.API.CoreV1().Services(driver.Namespace).Get(ctx, lb.service, metav1.GetOptions{})
		if err != nil {
			return err
		}
		if len(service.Status.LoadBalancer.Ingress) == 0 {
			return fmt.Errorf("service %s has no load balancer address", lb.service)
		}
		o.loadBalancers[i].address = service.Status.LoadBalancer.Ingress[0].IP
	}
	return nil
}

func (o *Observer) probeAPI(ctx context.Context) error {
	return o.probe(ctx, appendToTarget("the API at the virtual IP"), func() error {
		_, err := o.driver.API.CoreV1().Namespaces().Get(ctx, driver.Namespace, metav1.GetOptions{})
		return err
	})
}

func (o *Observer) probeLoadBalancer(ctx context.Context, lb loadBalancer) error {
	return o.probe(ctx, appendToTarget(history.LoadBalancerTarget+lb.service), func() error { return o.getHealth(lb.address) })
}

func (o *Observer) probeResident(ctx context.Context, host int) error {
	record := func(h *history.History, p history.Probe) {
		h.ResidentProbesByHost[host] = append(h.ResidentProbesByHost[host], p)
	}
	return o.probe(ctx, record, func() error { return o.getHealth(o.driver.Addr(host) + ":" + workload.ResidentPort) })
}

func (o *Observer) getHealth(address string) error {
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DialContext: o.driver.Dial, DisableKeepAlives: true}}
	response, err := client.Get("http://" + address + "/healthz")
	if err != nil {
		return err
	}
	if err := response.Body.Close(); err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("status %s", response.Status)
	}
	return nil
}

func appendToTarget(target string) func(*history.History, history.Probe) {
	return func(h *history.History, p history.Probe) {
		h.ProbesByTarget[target] = append(h.ProbesByTarget[target], p)
	}
}

// probe records the result of a request, unless the end of the run interrupted it.
func (o *Observer) probe(ctx context.Context, record func(*history.History, history.Probe), request func() error) error {
	began := time.Now()
	err := request()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	probe := history.Probe{Interval: history.Since(began)}
	if err != nil {
		probe.Error = err.Error()
	}
	o.recorder.WithHistory(func(h *history.History) { record(h, probe) })
	return nil
}
