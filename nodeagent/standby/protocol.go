package standby

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/nodeagent/clusterdns"
)

const (
	// Unit is the standby's systemd unit.
	Unit = "noded-standby.service"
	// RuntimeDir has the standby's socket and state. systemd creates it for the standby's user.
	RuntimeDir = "/run/noded-standby"

	socketName = "standby.sock"
	// updateInterval is the time between two updates, and equals the TTL of the cluster's records.
	updateInterval = time.Second
	// exchangeTimeout limits a request with its reply, and the sending of one update.
	exchangeTimeout = 5 * time.Second
)

// action is what a request asks for. A connection carries one request and one reply, each after a set of sockets.
type action string

const (
	// actionAttach replaces the standby's sockets. Updates follow, and noded uses the tables until the connection closes.
	actionAttach action = "attach"
	// actionFetch ends any attachment, and returns the sockets and the records.
	actionFetch action = "fetch"
	// actionDetach is actionFetch without the records.
	actionDetach action = "detach"
	// actionStop returns the sockets unless noded is attached. The standby then accepts no further request.
	actionStop action = "stop"
)

type request struct {
	Action action `json:"action"`
	DNS    *DNS   `json:"dns,omitempty"` // for actionAttach; nil if noded does not serve cluster DNS
}

type reply struct {
	// Records is nil if the standby has none. An empty list means that there are no Services.
	Records []*clusterdns.Service `json:"records"`
}

// DNS is the part of clusterdns.Config that both servers share.
type DNS struct {
	Addr       netip.Addr     `json:"address"`
	Port       int            `json:"port,omitempty"`
	Domain     string         `json:"domain"`
	Ranges     []netip.Prefix `json:"ranges,omitempty"`
	ResolvConf string         `json:"resolvConf,omitempty"`
}

func (d DNS) serverConfig() clusterdns.Config {
	return clusterdns.Config{Addr: d.Addr, Port: d.Port, Domain: d.Domain, Ranges: d.Ranges, ResolvConf: d.ResolvConf}
}

// Credentials let the standby watch the Services. It keeps them only in memory.
type Credentials struct {
	CAs   []byte   `json:"cas"`   // PEM
	Pair  []byte   `json:"pair"`  // the client certificate and its key, as PEM
	Peers []string `json:"peers"` // HOST:PORT
}

// update has what has changed since the last update on the connection.
type update struct {
	Stopping    bool                  `json:"stopping,omitempty"` // noded no longer answers queries
	Settings    *sitedns.Settings     `json:"settings,omitempty"`
	Credentials *Credentials          `json:"credentials,omitempty"`
	Complete    bool                  `json:"complete,omitempty"` // Changed replaces all records
	Changed     []*clusterdns.Service `json:"changed,omitempty"`
	Removed     []serviceKey          `json:"removed,omitempty"`
}

type serviceKey struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
}

// recordSet has the records of all Services. It is nil while they are unknown.
type recordSet map[serviceKey]*clusterdns.Service

func newRecordSet(list []*clusterdns.Service) recordSet {
	if list == nil {
		return nil
	}
	return recordSet(nil).after(update{Complete: true, Changed: list})
}

func (r recordSet) list() []*clusterdns.Service {
	if r == nil {
		return nil
	}
	list := make([]*clusterdns.Service, 0, len(r))
	for _, service := range r {
		list = append(list, service)
	}
	return list
}

// changesTo returns the update that turns r into next. A Service is never modified, so pointers can be compared.
func (r recordSet) changesTo(next recordSet) (u update) {
	u.Complete = r == nil && next != nil
	for key, service := range next {
		if r[key] != service {
			u.Changed = append(u.Changed, service)
		}
	}
	for key := range r {
		if next[key] == nil {
			u.Removed = append(u.Removed, key)
		}
	}
	return u
}

// after applies an update. It may modify r.
func (r recordSet) after(u update) recordSet {
	if u.Complete {
		r = recordSet{}
	}
	if r == nil {
		return nil
	}
	for _, service := range u.Changed {
		if service != nil {
			r[serviceKey{service.Namespace, service.Name}] = service
		}
	}
	for _, key := range u.Removed {
		delete(r, key)
	}
	return r
}

// call sends a request. The caller closes the connection and the sockets that it returns.
func call(dir string, req request, sockets socketSet) (*net.UnixConn, reply, socketSet, error) {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Net: "unix", Name: filepath.Join(dir, socketName)})
	if err != nil {
		return nil, reply{}, nil, err
	}
	answer, received, err := exchange(conn, req, sockets)
	if err != nil {
		return nil, reply{}, nil, errors.Join(fmt.Errorf("send %q to %s: %w", req.Action, Unit, err), conn.Close())
	}
	return conn, answer, received, nil
}

func exchange(conn *net.UnixConn, req request, sockets socketSet) (answer reply, received socketSet, err error) {
	if err := conn.SetDeadline(time.Now().Add(exchangeTimeout)); err != nil {
		return reply{}, nil, err
	}
	if err := sockets.send(conn); err != nil {
		return reply{}, nil, err
	}
	if err := json.NewEncoder(conn).Encode(req); err != nil {
		return reply{}, nil, err
	}
	if received, err = receiveSockets(conn); err != nil {
		return reply{}, nil, err
	}
	if err := json.NewDecoder(conn).Decode(&answer); err != nil {
		received.close()
		return reply{}, nil, err
	}
	return answer, received, nil
}

// ask is call for a request without sockets or updates.
func ask(dir string, a action) (reply, socketSet, error) {
	conn, answer, received, err := call(dir, request{Action: a}, nil)
	if err != nil {
		return reply{}, nil, err
	}
	conn.Close()
	return answer, received, nil
}
