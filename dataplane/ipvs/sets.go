package ipvs

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/host/rtnetlink"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// setTypes are the sets' types. Every set is made with the first revision of its type, for old kernels' sake.
var setTypes = map[setName]string{
	setServers: "hash:ip,port", setActive: "hash:ip,port", setAddrs: "hash:ip", setCluster: "hash:ip,port",
	setExternal: "hash:ip,port", setLoop: "hash:ip,port,ip", setGuarded: "hash:ip,port", setSources: "hash:ip,port,net",
	setRefuse: "hash:ip,port", setDrop: "hash:ip,port",
}

const maxElements = 1 << 20

func (n setName) of(f dataplane.Family) string {
	if f == dataplane.IPv6 {
		return string(n) + "6"
	}
	return string(n)
}

// sets keeps one family's sets, and counts for each element how many owners want it.
type sets struct {
	f       dataplane.Family
	h       *netlink.Handle
	sock    *socket
	written writeLog[entry]
	refs    map[entry]int
	names   map[setName]uint16 // the kernel's numbers
}

func newSets(f dataplane.Family, h *netlink.Handle) (*sets, error) {
	sock, err := openSocket(unix.NETLINK_NETFILTER)
	if err != nil {
		return nil, fmt.Errorf("open ipset: %w", err)
	}
	return &sets{f: f, h: h, sock: sock, refs: map[entry]int{}}, nil
}

func (s *sets) close() { s.sock.close() }

// ensure creates the sets that are missing and learns their numbers; changed says whether any number is new.
func (s *sets) ensure() (changed bool, err error) {
	family := uint8(unix.AF_INET)
	if s.f == dataplane.IPv6 {
		family = unix.AF_INET6
	}
	numbers := map[setName]uint16{}
	for n, typ := range setTypes {
		err := s.h.IpsetCreate(n.of(s.f), typ, netlink.IpsetCreateOptions{Replace: true, Family: family, MaxElements: maxElements})
		if err != nil {
			return false, fmt.Errorf("create IP set %s (%s): %w", n.of(s.f), typ, err)
		}
		i, err := s.number(n.of(s.f))
		if err != nil {
			return false, fmt.Errorf("look up IP set %s: %w", n.of(s.f), err)
		}
		numbers[n] = i
		changed = changed || s.names == nil || s.names[n] != i
	}
	s.names = numbers
	return changed, nil
}

// number asks for a set's index, which is what a rule names it by (IPSET_CMD_GET_BYNAME, since Linux 4.20).
func (s *sets) number(name string) (uint16, error) {
	const getByName, attrIndex = 14, 11
	var index []byte
	err := s.sock.query(ipsetSubsystem|getByName, 0, func(m *message) { encodeSetName(m, name) }, func(body []byte) {
		index = attribute(body[nl.SizeofNfgenmsg:], attrIndex)
	})
	if err != nil {
		return 0, setError(err)
	}
	if len(index) < 2 {
		return 0, errors.New("the kernel returned no set index")
	}
	return binary.BigEndian.Uint16(index), nil
}

// hold counts entries in; drop counts them out. Elements change in the kernel when a count leaves or reaches 0.
func (s *sets) hold(entries []entry) error {
	for _, e := range entries {
		if s.refs[e] == 0 {
			if err := s.put(e, true); err != nil {
				return err
			}
		}
		s.refs[e]++
	}
	return nil
}

func (s *sets) drop(entries []entry) error {
	for _, e := range entries {
		if s.refs[e] == 1 {
			if err := s.put(e, false); err != nil {
				return err
			}
			delete(s.refs, e)
		} else if s.refs[e] > 1 {
			s.refs[e]--
		}
	}
	return nil
}

// put adds or removes an element; one that is there, or is not, is no error.
func (s *sets) put(e entry, add bool) error { return s.putAll([]entry{e}, add) }

func (s *sets) putAll(entries []entry, add bool) error {
	s.written.add(entries)
	command := uint16(nl.IPSET_CMD_DEL)
	if add {
		command = nl.IPSET_CMD_ADD
	}
	return sendAll(s.sock, ipsetSubsystem|command, 0, entries, encodeEntry, func(e entry, err error) error {
		switch err = setError(err); {
		case add:
			return fmt.Errorf("add %s:%d %s to IP set %s: %w", e.addr, e.port, e.other, e.set.of(s.f), err)
		case absent(err):
			return nil
		}
		return fmt.Errorf("remove %s:%d %s from IP set %s: %w", e.addr, e.port, e.other, e.set.of(s.f), err)
	})
}

// absent recognises the errors for a set or an element that does not exist.
func absent(err error) bool {
	var e nl.IPSetError
	if errors.As(err, &e) && e == nl.IPSET_ERR_EXIST {
		return true
	}
	return errors.Is(err, syscall.ENOENT)
}

// list reads the elements of a set.
func (s *sets) list(n setName) (map[entry]bool, error) { return listSet(s.sock, n, s.f) }

func listSet(s *socket, n setName, f dataplane.Family) (map[entry]bool, error) {
	return rtnetlink.List(func() (map[entry]bool, error) {
		out := map[entry]bool{}
		err := s.query(ipsetSubsystem|nl.IPSET_CMD_LIST, unix.NLM_F_DUMP, func(m *message) { encodeSetName(m, n.of(f)) }, func(body []byte) {
			for _, data := range attributes(attribute(body[nl.SizeofNfgenmsg:], nl.IPSET_ATTR_ADT)) {
				if e := decodeEntry(n, data); e.addr.IsValid() {
					out[e] = true
				}
			}
		})
		if err = setError(err); err != nil && !absent(err) {
			return out, fmt.Errorf("list IP set %s: %w", n.of(f), err)
		}
		return out, nil
	})
}

// sync makes a set hold exactly what is counted.
func (s *sets) sync(n setName) error {
	have, err := s.list(n)
	if err != nil {
		return err
	}
	var missing []entry
	for e := range s.refs {
		if e.set != n {
			continue
		}
		if have[e] {
			delete(have, e)
		} else {
			missing = append(missing, e)
		}
	}
	if err := s.putAll(missing, true); err != nil {
		return err
	}
	return s.putAll(slices.Collect(maps.Keys(have)), false)
}

// destroyWait bounds the wait for the kernel to let go of the sets: nf_tables frees deleted rules, and with them
// their hold on sets, some time after the transaction.
const destroyWait = 30 * time.Second

// destroy removes the sets; no rule may use them any more.
func (s *sets) destroy(ctx context.Context) error {
	s.refs, s.names = map[entry]int{}, nil
	ctx, cancel := context.WithTimeout(ctx, destroyWait)
	defer cancel()
	var errs []error
	for n := range setTypes {
		for wait := time.Millisecond; ; wait = min(2*wait, time.Second) {
			err := s.h.IpsetDestroy(n.of(s.f))
			if err == nil || absent(err) {
				break
			}
			var code nl.IPSetError
			if errors.As(err, &code) && code == nl.IPSET_ERR_BUSY && delay.Sleep(ctx, wait) {
				continue
			}
			errs = append(errs, fmt.Errorf("destroy IP set %s: %w", n.of(s.f), err))
			break
		}
	}
	return errors.Join(errs...)
}
