package bandwidth

import (
	"errors"
	"fmt"
	"math"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/host/rtnetlink"
)

// applyLimitsToLink applies the limits to the host end of a pod's veth pair. A failure in one direction does not affect the other.
func applyLimitsToLink(l netlink.Link, pod types.UID, want bandwidthLimits) error {
	if err := setPodAlias(l, pod); err != nil {
		return err
	}
	errs := []error{setTokenBucket(l, want.ingress)}
	if want.egress > 0 {
		err := limitEgress(l, pod, want.egress)
		if err == nil {
			return errs[0]
		}
		errs = append(errs, err) // Clean up below, so that no redirect to a missing device remains.
	}
	err := removeQdisc(l, "ingress")
	if err == nil {
		err = removeIFB(ifbName(pod))
	}
	return errors.Join(append(errs, err)...)
}

// limitEgress redirects the traffic arriving from the pod through a rate-limited ifb device. It then re-enters on the
// same link, before the bridge or any firewall rule sees it.
func limitEgress(l netlink.Link, pod types.UID, rate uint64) error {
	ifb, err := ensureIFB(pod, l.Attrs().MTU)
	if err != nil {
		return err
	}
	if err := setTokenBucket(ifb, rate); err != nil {
		return err
	}
	ingress := netlink.MakeHandle(0xffff, 0)
	filters, _ := netlink.FilterList(l, ingress) // On error, the filter is recreated.
	for _, f := range filters {
		if u, ok := f.(*netlink.U32); ok && u.RedirIndex == ifb.Attrs().Index {
			return nil
		}
	}
	if err := removeQdisc(l, "ingress"); err != nil {
		return err
	}
	err = netlink.QdiscAdd(&netlink.Ingress{QdiscAttrs: netlink.QdiscAttrs{LinkIndex: l.Attrs().Index, Parent: netlink.HANDLE_INGRESS, Handle: ingress}})
	if err == nil {
		all := netlink.FilterAttrs{LinkIndex: l.Attrs().Index, Parent: ingress, Protocol: unix.ETH_P_ALL}
		err = netlink.FilterAdd(&netlink.U32{FilterAttrs: all, RedirIndex: ifb.Attrs().Index})
	}
	if err != nil {
		return fmt.Errorf("redirect the pod's egress from %s to %s: %w: the kernel needs the modules sch_ingress, cls_u32 and act_mirred", l.Attrs().Name, ifb.Attrs().Name, err)
	}
	return nil
}

// setTokenBucket limits a link's outgoing traffic to rate bytes per second; 0 removes the limit. The burst and the
// queue each hold 100 ms of traffic, so that probes and DNS queries arrive in time, but at least a few packets, or TCP
// would stall.
func setTokenBucket(l netlink.Link, rate uint64) error {
	if rate == 0 {
		return removeQdisc(l, "tbf")
	}
	q, err := findQdisc(l, "tbf")
	if have, ok := q.(*netlink.Tbf); err != nil || ok && have.Rate == rate {
		return err
	}
	const ethernetHeader, maxQueueBytes = 14, 32 << 20
	frame, tenth := uint32(l.Attrs().MTU+ethernetHeader), uint32(min(rate/10, maxQueueBytes))
	// Build the request directly, because package netlink expresses the burst as a time. The kernel caps that at 4 s,
	// less than one packet at the lowest rates (struct tc_tbf_qopt, linux/pkt_sched.h).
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

// findQdisc returns a link's qdisc of the given kind, or nil.
func findQdisc(l netlink.Link, kind string) (netlink.Qdisc, error) {
	all, err := rtnetlink.List(func() ([]netlink.Qdisc, error) { return netlink.QdiscList(l) })
	if err != nil {
		return nil, fmt.Errorf("list the qdiscs of %s: %w", l.Attrs().Name, err)
	}
	for _, q := range all {
		if q.Type() == kind {
			return q, nil
		}
	}
	return nil, nil
}

func removeQdisc(l netlink.Link, kind string) error {
	q, err := findQdisc(l, kind)
	if q == nil {
		return err
	}
	if err := netlink.QdiscDel(q); err != nil {
		return fmt.Errorf("remove the %s qdisc of %s: %w", kind, l.Attrs().Name, err)
	}
	return nil
}
