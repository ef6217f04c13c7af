package clusterdns

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

const (
	// schema is the version of the specification,
	// https://github.com/kubernetes/dns/blob/master/docs/specification.md
	schema = "1.1.0"
	ttl    = 1 // seconds, see the package comment
)

// Reply is what a Zone knows about a question.
type Reply struct {
	Exists bool   // the name; without records: it has none of the type asked for
	Apex   string // of the zone that the name is in
	Answer []dns.RR
	Extra  []dns.RR
}

// Answer answers from what the zone holds at this moment. ok is false for names that
// are not the cluster's, which others may know. The records are the caller's.
func (z *Zone) Answer(q dns.Question) (r Reply, ok bool) {
	name := strings.ToLower(q.Name)
	z.mu.RLock()
	defer z.mu.RUnlock()
	if a, apex := reversed(name); a.IsValid() {
		r.Apex = apex
		z.pointers(&r, q, a)
		return r, r.Exists || slices.ContainsFunc(z.ranges, func(p netip.Prefix) bool { return p.Contains(a) })
	}
	rest, ok := strings.CutSuffix(name, z.origin)
	if !ok || rest != "" && !strings.HasSuffix(rest, ".") {
		return Reply{}, false
	}
	r.Apex = z.origin
	rest, top := pop(rest)
	switch top {
	case "":
		r.Exists = true
		if q.Qtype == dns.TypeSOA || q.Qtype == dns.TypeANY {
			r.Answer = append(r.Answer, soa(z.origin))
		}
	case "dns-version":
		if r.Exists = rest == ""; r.Exists && (q.Qtype == dns.TypeTXT || q.Qtype == dns.TypeANY) {
			r.Answer = append(r.Answer, &dns.TXT{Hdr: header(q.Name, dns.TypeTXT), Txt: []string{schema}})
		}
	case "pod":
		r.pod(q, rest)
	case "svc":
		z.service(&r, q, rest)
	}
	return r, true
}

// searchExpanded reports whether a name outside the cluster is a full name of the cluster with a search domain appended.
func (z *Zone) searchExpanded(name string) bool {
	name = strings.ToLower(name)
	return strings.Contains(name, ".svc."+z.origin) || strings.Contains(name, ".pod."+z.origin)
}

// pop takes the last label off a name that is relative to another and ends with a dot.
func pop(name string) (rest, label string) {
	name = strings.TrimSuffix(name, ".")
	i := strings.LastIndexByte(name, '.') + 1
	return name[:i], name[i:]
}

// pod answers 10-244-1-2.NAMESPACE.pod. The specification wants it for any address.
func (r *Reply) pod(q dns.Question, rest string) {
	rest, namespace := pop(rest)
	rest, label := pop(rest)
	a, ok := undash(label)
	r.Exists = rest == "" && (namespace == "" || label == "" || ok)
	if r.Exists && ok {
		r.address(q, a)
	}
}

// service answers what is below svc.
func (z *Zone) service(r *Reply, q dns.Question, rest string) {
	rest, namespace := pop(rest)
	rest, name := pop(rest)
	s := z.services[namespace][name]
	if s == nil {
		r.Exists = namespace == "" || name == "" && z.services[namespace] != nil
		return
	}
	rest, label := pop(rest)
	switch {
	case s.Target != "":
		if r.Exists = label == ""; r.Exists {
			r.Answer = append(r.Answer, &dns.CNAME{Hdr: header(q.Name, dns.TypeCNAME), Target: s.Target})
		}
	case label == "" && q.Qtype == dns.TypeSRV:
		z.allPorts(r, q, s)
	case label == "" && len(s.Addrs) > 0:
		r.Exists = true
		for _, a := range s.Addrs {
			r.address(q, a)
		}
	case label == "": // headless: it exists while somebody is ready
		r.endpoints(q, s.Endpoints, func(Endpoint) bool { return true })
	case label[0] == '_':
		rest, port := pop(rest)
		if rest == "" {
			z.ports(r, q, s, port, label)
		}
	case rest == "":
		a, _ := undash(label)
		r.endpoints(q, s.Endpoints, func(e Endpoint) bool { return e.Host == label || e.Host == "" && e.Addr == a })
	}
}

func (r *Reply) endpoints(q dns.Question, list []Endpoint, match func(Endpoint) bool) {
	var last netip.Addr
	for _, e := range list {
		if e.Addr != last && match(e) {
			last, r.Exists = e.Addr, true
			r.address(q, e.Addr)
		}
	}
}

// ports answers _PORT._PROTO and _PROTO, which exists because of the former.
func (z *Zone) ports(r *Reply, q dns.Question, s *Service, port, proto string) {
	one := func(p Port, target func() string, addrs ...netip.Addr) {
		if p.Name == "" || proto[1:] != p.Proto || port != "" && (port[0] != '_' || port[1:] != p.Name) {
			return
		}
		r.Exists = true
		if port == "" || q.Qtype != dns.TypeSRV && q.Qtype != dns.TypeANY {
			return
		}
		rr := &dns.SRV{Hdr: header(q.Name, dns.TypeSRV), Weight: 10, Port: p.Number, Target: target()}
		// An endpoint that two slices have comes twice, one after the other.
		if n := len(r.Answer); n > 0 && dns.IsDuplicate(r.Answer[n-1], rr) {
			return
		}
		r.Answer = append(r.Answer, rr)
		for _, a := range addrs {
			r.Extra = append(r.Extra, address(rr.Target, a))
		}
	}
	for _, p := range s.Ports {
		one(p, func() string { return z.nameOf(s) }, s.Addrs...)
	}
	if len(s.Addrs) > 0 {
		return
	}
	for _, e := range s.Endpoints {
		for _, p := range e.Ports {
			one(p, func() string { return e.label() + "." + z.nameOf(s) }, e.Addr)
		}
	}
}

// allPorts answers an SRV query for the Service's own name with a record for each port, and for a headless Service for
// each endpoint. The specification lacks it, but CoreDNS answers it and peer discovery of StatefulSets relies on that.
func (z *Zone) allPorts(r *Reply, q dns.Question, s *Service) {
	r.Exists = len(s.Addrs)+len(s.Endpoints) > 0
	type record struct {
		target string
		port   uint16
		addr   netip.Addr
	}
	seen := map[record]bool{}
	isNew := func(k record) bool {
		was := seen[k]
		seen[k] = true
		return !was
	}
	add := func(target string, ports []Port, addrs ...netip.Addr) {
		if len(ports) == 0 {
			ports = []Port{{}} // a headless Service needs no ports; its endpoints are listed with port 0
		}
		for _, p := range ports {
			if isNew(record{target: target, port: p.Number}) {
				r.Answer = append(r.Answer, &dns.SRV{Hdr: header(q.Name, dns.TypeSRV), Weight: 10, Port: p.Number, Target: target})
			}
		}
		for _, a := range addrs {
			if isNew(record{target: target, addr: a}) {
				r.Extra = append(r.Extra, address(target, a))
			}
		}
	}
	if len(s.Addrs) > 0 {
		add(z.nameOf(s), s.Ports, s.Addrs...)
		return
	}
	for _, e := range s.Endpoints {
		add(e.label()+"."+z.nameOf(s), e.Ports, e.Addr)
	}
}

// pointers answers a reverse name.
func (z *Zone) pointers(r *Reply, q dns.Question, a netip.Addr) {
	add := func(name string) {
		r.Exists = true
		if q.Qtype == dns.TypePTR || q.Qtype == dns.TypeANY {
			r.Answer = append(r.Answer, &dns.PTR{Hdr: header(q.Name, dns.TypePTR), Ptr: name})
		}
	}
	for _, s := range z.owners[a] {
		if slices.Contains(s.Addrs, a) {
			add(z.nameOf(s))
		}
		i, _ := slices.BinarySearchFunc(s.Endpoints, a, func(e Endpoint, a netip.Addr) int { return e.Addr.Compare(a) })
		for last := "-"; i < len(s.Endpoints) && s.Endpoints[i].Addr == a; i++ {
			if e := s.Endpoints[i]; e.Host != last {
				last = e.Host
				add(e.label() + "." + z.nameOf(s))
			}
		}
	}
}

func (z *Zone) nameOf(s *Service) string { return s.Name + "." + s.Namespace + ".svc." + z.origin }

// reversed reads the address of a reverse name; invalid: it is none of a whole address.
func reversed(name string) (a netip.Addr, apex string) {
	const v4, v6 = "in-addr.arpa.", "ip6.arpa."
	if rest, ok := strings.CutSuffix(name, "."+v4); ok {
		if a, err := netip.ParseAddr(rest); err == nil && a.Is4() {
			b := a.As4()
			slices.Reverse(b[:])
			return netip.AddrFrom4(b), v4
		}
	}
	if rest, ok := strings.CutSuffix(name, "."+v6); ok && len(rest) == 63 {
		b := []byte(rest) // 32 digits with dots between them; backwards, each fourth dot is a colon
		slices.Reverse(b)
		var text []byte
		for i := 0; i < len(b); i += 2 {
			if i > 0 && i%8 == 0 {
				text = append(text, ':')
			}
			text = append(text, b[i])
		}
		if a, err := netip.ParseAddr(string(text)); err == nil {
			return a, v6
		}
	}
	return netip.Addr{}, ""
}

func header(name string, t uint16) dns.RR_Header {
	return dns.RR_Header{Name: name, Rrtype: t, Class: dns.ClassINET, Ttl: ttl}
}

func address(name string, a netip.Addr) dns.RR {
	if a.Is4() {
		return &dns.A{Hdr: header(name, dns.TypeA), A: a.AsSlice()}
	}
	return &dns.AAAA{Hdr: header(name, dns.TypeAAAA), AAAA: a.AsSlice()}
}

func (r *Reply) address(q dns.Question, a netip.Addr) {
	if q.Qtype == dns.TypeANY || q.Qtype == dns.TypeA && a.Is4() || q.Qtype == dns.TypeAAAA && a.Is6() {
		r.Answer = append(r.Answer, address(q.Name, a))
	}
}

// soa says how long it may be remembered that something is not there.
func soa(apex string) dns.RR {
	return &dns.SOA{Hdr: header(apex, dns.TypeSOA), Ns: "ns.dns." + apex, Mbox: "hostmaster." + apex,
		Serial: 1, Refresh: 7200, Retry: 1800, Expire: 86400, Minttl: ttl}
}
