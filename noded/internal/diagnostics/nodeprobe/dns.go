package nodeprobe

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/miekg/dns"

	"github.com/tripod-cluster/tripod/internal/diagnostics/doctor/hostprobe"
	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
)

// systemd-resolved's stub answers even if its own servers are down, so those are probed as well.
const resolvedStub, resolvedServersFile = "127.0.0.53", "/run/systemd/resolve/resolv.conf"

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
		return []health.Result{health.CheckClusterDNS.Skip("the node has not received the Services yet")}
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

// UpstreamDNS checks that every name server in resolvConf responds, except the node's own server.
func UpstreamDNS(ctx context.Context, node, resolvConf string, own netip.Addr) []health.Result {
	servers, domains := readResolvConf(resolvConf, own)
	if len(servers) == 0 {
		return []health.Result{health.CheckUpstreamDNS.Skip(resolvConf + " lists no name server")}
	}
	if slices.Contains(servers, resolvedStub) {
		more, _ := readResolvConf(resolvedServersFile, own)
		servers = append(servers, more...)
	}
	// Behind an air gap, a working server may never answer for names outside the site. So the queries ask for no
	// recursion, and any response to any of them counts, even a refusal.
	names := append([]string{".", "localhost"}, domains...)
	return health.Map(servers, func(server string) health.Result {
		errs := health.Map(names, func(name string) error {
			query := new(dns.Msg).SetQuestion(dns.Fqdn(name), dns.TypeA)
			query.RecursionDesired = false
			_, err := exchange(ctx, (&net.Dialer{}).DialContext, "udp", server, query)
			return err
		})
		if slices.Contains(errs, nil) {
			return health.CheckUpstreamDNS.Pass("")
		}
		return health.CheckUpstreamDNS.Found(health.Newf(health.UpstreamDNSUnreachable, node, "the name server %s does not respond: %v", server, errs[0]).WithSubject(server))
	})
}

// readResolvConf returns no servers if the file is unreadable, which is also how cluster DNS treats it.
func readResolvConf(path string, own netip.Addr) (servers, searchDomains []string) {
	config, err := dns.ClientConfigFromFile(path)
	if err != nil {
		return nil, nil
	}
	return slices.DeleteFunc(config.Servers, func(server string) bool {
		address, err := netip.ParseAddr(server)
		return err != nil || address == own
	}), config.Search
}
