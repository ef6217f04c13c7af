package nodeprobe

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/miekg/dns"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/sitedns/upstreams"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor/hostprobe"
)

func exchange(ctx context.Context, dial dialFunc, protocol, server string, query *dns.Msg) (response *dns.Msg, err error) {
	err = hostprobe.Retry(ctx, func(ctx context.Context) error {
		conn, err := dial(ctx, protocol, net.JoinHostPort(server, "53"))
		if err != nil {
			return err
		}
		defer conn.Close()
		response, _, err = (&dns.Client{}).ExchangeWithConnContext(ctx, query, &dns.Conn{Conn: conn})
		return err
	})
	return response, err
}

// probeClusterDNS looks up the Service `kubernetes` at each name server of the pods.
func (p *Prober) probeClusterDNS(ctx context.Context, dial dialFunc) []health.Result {
	name, want := dns.Fqdn("kubernetes.default.svc."+p.cfg.Domain), p.cfg.APIService().Addr()
	if !want.IsValid() {
		return []health.Result{health.CheckClusterDNS.Incomplete("the node has not received the Services yet")}
	}
	return health.Map(p.cfg.Resolvers, func(server string) health.Result {
		for _, protocol := range []string{"udp", "tcp"} {
			if err := expectAddress(ctx, dial, protocol, server, name, want); err != nil {
				return health.CheckClusterDNS.Found(health.Newf(health.DNSLookupFailed, p.cfg.Node, "pods cannot resolve %s at %s: %v", name, server, err).WithSubject(server))
			}
		}
		return health.CheckClusterDNS.Pass("")
	})
}

func expectAddress(ctx context.Context, dial dialFunc, protocol, server, name string, want netip.Addr) error {
	recordType := dns.TypeA
	if want.Is6() {
		recordType = dns.TypeAAAA
	}
	response, err := exchange(ctx, dial, protocol, server, new(dns.Msg).SetQuestion(name, recordType))
	if err != nil {
		return err
	}
	for _, record := range response.Answer {
		if record.Header().Rrtype == recordType && dns.Field(record, 1) == want.String() {
			return nil
		}
	}
	return fmt.Errorf("the response (%s) does not contain %s", dns.RcodeToString[response.Rcode], want)
}

// UpstreamDNS checks that every server of the groups responds, and does not forward to cluster DNS.
func UpstreamDNS(ctx context.Context, node string, groups []upstreams.Group) (results []health.Result) {
	if len(groups) == 0 {
		return []health.Result{health.CheckUpstreamDNS.Skip("neither the host nor `controld dns` lists a name server")}
	}
	for _, probed := range upstreams.Probe(ctx, groups...) {
		code := health.UpstreamDNSUnreachable
		if errors.Is(probed.Err, upstreams.ErrLoop) {
			code = health.DNSForwardingLoop
		}
		result := health.CheckUpstreamDNS.Pass("")
		if probed.Err != nil {
			result = health.CheckUpstreamDNS.Found(health.New(code, node, probed.Err.Error()).WithSubject(probed.Server))
		}
		results = append(results, result)
	}
	return results
}
