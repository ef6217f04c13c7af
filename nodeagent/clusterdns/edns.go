package clusterdns

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/miekg/dns"
)

// ednsDisabledDuration is how long a server is assumed not to support EDNS. It expires because the server may be replaced.
const ednsDisabledDuration = time.Hour

// ednsTracker records which upstream servers support EDNS (RFC 6891). The zero value is ready to use.
type ednsTracker struct {
	mu                sync.Mutex
	supportedByServer map[string]bool      // servers that have responded with EDNS
	disabledUntil     map[string]time.Time // servers to query without EDNS, and until when
}

func (d *ednsTracker) isDisabled(server string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Now().Before(d.disabledUntil[server])
}

func (d *ednsTracker) recordSupport(server string, edns bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.supportedByServer == nil {
		d.supportedByServer, d.disabledUntil = map[string]bool{}, map[string]time.Time{}
	}
	if edns {
		d.supportedByServer[server] = true
	} else {
		d.disabledUntil[server] = time.Now().Add(ednsDisabledDuration)
	}
}

// mayDropEDNS reports whether err is a timeout that could mean that the server or a firewall drops EDNS queries.
func (d *ednsTracker) mayDropEDNS(server string, err error) bool {
	var timeout net.Error
	d.mu.Lock()
	defer d.mu.Unlock()
	return errors.As(err, &timeout) && timeout.Timeout() && !d.supportedByServer[server]
}

// query queries one server, and retries without EDNS if the server rejects it. m has an EDNS record and is not
// modified.
func (d *ednsTracker) query(ctx context.Context, m *dns.Msg, server string) (*dns.Msg, error) {
	if d.isDisabled(server) {
		return exchange(ctx, stripEDNS(m), server)
	}
	r, err := exchange(ctx, m, server)
	if err != nil {
		return nil, err
	}
	if isFormatRejection(r) {
		if plain, err := d.queryWithoutEDNS(ctx, m, server); err == nil {
			return plain, nil
		}
	} else if r.IsEdns0() != nil {
		d.recordSupport(server, true)
	}
	return r, nil
}

var errRejectedWithoutEDNS = errors.New("the server also rejects the query without EDNS")

// queryWithoutEDNS queries a server without EDNS and, on success, records that the server needs that.
func (d *ednsTracker) queryWithoutEDNS(ctx context.Context, m *dns.Msg, server string) (*dns.Msg, error) {
	r, err := exchange(ctx, stripEDNS(m), server)
	if err == nil && isFormatRejection(r) {
		err = errRejectedWithoutEDNS
	}
	if err != nil {
		return nil, err
	}
	d.recordSupport(server, false)
	return r, nil
}

func isFormatRejection(m *dns.Msg) bool {
	return m.Rcode == dns.RcodeFormatError || m.Rcode == dns.RcodeNotImplemented
}

// stripEDNS returns a copy of a query without its EDNS record.
func stripEDNS(m *dns.Msg) *dns.Msg {
	c := m.Copy()
	c.Extra = nil
	return c
}
