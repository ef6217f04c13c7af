package bandwidth

import (
	"errors"
	"fmt"
	"math"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/rtnetlink"
)

// shape makes the host's end of a pod's link keep these limits. Each direction holds whatever becomes of the other.
func shape(l netlink.Link, pod types.UID, want limits) error {
	if err := mark(l, pod); err != nil {
		return err
	}
	errs := []error{bucket(l, want.in)}
	if want.out > 0 {
		err := limitSending(l, pod, want.out)
		if err == nil {
			return errs[0]
		}
		errs = append(errs, err) // and no way is left that leads nowhere
	}
	err := removeQueue(l, "ingress")
	if err == nil {
		err = removeDetour(detourName(pod))
	}
	return errors.Join(append(errs, err)...)
}

// limitSending leads what comes in by a link through a bucket. It comes back as if by that link, before the bridge and
// any rule see it.
func limitSending(l netlink.Link, pod types.UID, rate uint64) error {
	detour, err := makeDetour(pod, l.Attrs().MTU)
	if err != nil {
		return err
	}
	if err := bucket(detour, rate); err != nil {
		return err
	}
	ingress := netlink.MakeHandle(0xffff, 0)
	filters, _ := netlink.FilterList(l, ingress) // then it is made anew
	for _, f := range filters {
		if u, ok := f.(*netlink.U32); ok && u.RedirIndex == detour.Attrs().Index {
			return nil
		}
	}
	if err := removeQueue(l, "ingress"); err != nil {
		return err
	}
	err = netlink.QdiscAdd(&netlink.Ingress{QdiscAttrs: netlink.QdiscAttrs{LinkIndex: l.Attrs().Index, Parent: netlink.HANDLE_INGRESS, Handle: ingress}})
	if err == nil {
		all := netlink.FilterAttrs{LinkIndex: l.Attrs().Index, Parent: ingress, Protocol: unix.ETH_P_ALL}
		err = netlink.FilterAdd(&netlink.U32{FilterAttrs: all, RedirIndex: detour.Attrs().Index})
	}
	if err != nil {
		return fmt.Errorf("lead what it sends from %s to %s: %w: the kernel needs the modules sch_ingress, cls_u32 and act_mirred", l.Attrs().Name, detour.Attrs().Name, err)
	}
	return nil
}

// bucket lets rate bytes a second leave by a link; 0: any. A tenth of a second's worth passes at once and as much may
// wait, so that probes and names still come through in time; but some packets at least, or TCP would stall.
func bucket(l netlink.Link, rate uint64) error {
	if rate == 0 {
		return removeQueue(l, "tbf")
	}
	q, err := queue(l, "tbf")
	if have, ok := q.(*netlink.Tbf); err != nil || ok && have.Rate == rate {
		return err
	}
	const ethernetHeader, mostQueued = 14, 32 << 20
	frame, tenth := uint32(l.Attrs().MTU+ethernetHeader), uint32(min(rate/10, mostQueued))
	// By hand, since package netlink gives the burst as a time, of which the kernel takes 4 s at most: less than a packet
	// at the lowest rates (struct tc_tbf_qopt, linux/pkt_sched.h).
	params := nl.TcTbfQopt{Limit: max(tenth, 16*frame), Rate: nl.TcRateSpec{Rate: uint32(min(rate, math.MaxUint32)), Linklayer: nl.LINKLAYER_ETHERNET}}
	options := nl.NewRtAttr(nl.TCA_OPTIONS, nil)
	options.AddRtAttr(nl.TCA_TBF_PARMS, params.Serialize())
	options.AddRtAttr(nl.TCA_TBF_RATE64, nl.Uint64Attr(rate))
	options.AddRtAttr(nl.TCA_TBF_BURST, nl.Uint32Attr(max(tenth, 4*frame)))
	req := nl.NewNetlinkRequest(unix.RTM_NEWQDISC, unix.NLM_F_CREATE|unix.NLM_F_REPLACE|unix.NLM_F_ACK)
	req.AddData(&nl.TcMsg{Ifindex: int32(l.Attrs().Index), Parent: netlink.HANDLE_ROOT, Handle: netlink.MakeHandle(1, 0)})
	req.AddData(nl.NewRtAttr(nl.TCA_KIND, nl.ZeroTerminated("tbf")))
	req.AddData(options)
	if _, err := req.Execute(unix.NETLINK_ROUTE, 0); err != nil {
		return fmt.Errorf("limit the rate of %s: %w: the kernel needs the module sch_tbf", l.Attrs().Name, err)
	}
	return nil
}

// queue is a link's queueing discipline of a kind; nil without one.
func queue(l netlink.Link, kind string) (netlink.Qdisc, error) {
	all, err := rtnetlink.List(func() ([]netlink.Qdisc, error) { return netlink.QdiscList(l) })
	if err != nil {
		return nil, fmt.Errorf("list the queues of %s: %w", l.Attrs().Name, err)
	}
	for _, q := range all {
		if q.Type() == kind {
			return q, nil
		}
	}
	return nil, nil
}

func removeQueue(l netlink.Link, kind string) error {
	q, err := queue(l, kind)
	if q == nil {
		return err
	}
	if err := netlink.QdiscDel(q); err != nil {
		return fmt.Errorf("remove the queue %s of %s: %w", kind, l.Attrs().Name, err)
	}
	return nil
}
