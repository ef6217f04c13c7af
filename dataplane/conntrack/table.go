package conntrack

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/tripod-cluster/tripod/internal/host/rtnetlink"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// These constants come from linux/netfilter/nfnetlink_conntrack.h, nf_conntrack_common.h and, for the filter flags, the
// kernel's net/netfilter/nf_internals.h.
const (
	attrFilter          = 25 // CTA_FILTER
	attrStatusMask      = 26 // CTA_STATUS_MASK
	attrFilterOrigFlags = 1  // CTA_FILTER_ORIG_FLAGS

	filterByProtocol        = 1 << 3
	filterByDestinationPort = 1 << 5
	statusSeenReply         = 1 << 1 // IPS_SEEN_REPLY
)

// table streams and deletes conntrack entries. The netlink library's own listing has no kernel filter, and holds all
// entries in memory.
type table struct{ listings, deletions *nl.SocketHandle }

func openTable() (*table, error) {
	listings, err := nl.Subscribe(unix.NETLINK_NETFILTER) // Without groups, this only opens a socket.
	if err != nil {
		return nil, err
	}
	deletions, err := nl.Subscribe(unix.NETLINK_NETFILTER)
	if err != nil {
		listings.Close()
		return nil, err
	}
	return &table{&nl.SocketHandle{Socket: listings}, &nl.SocketHandle{Socket: deletions}}, nil
}

func (t *table) close() {
	t.listings.Close()
	t.deletions.Close()
}

// selector tells the kernel which entries to list. For TCP, it selects only unanswered connections. Old kernels ignore
// parts of it and list more.
type selector struct {
	family, protocol uint8
	port             uint16 // the original destination port, or 0 for all
}

func newRequest(socket *nl.SocketHandle, operation, flags int, family uint8) *nl.NetlinkRequest {
	req := nl.NewNetlinkRequest(unix.NFNL_SUBSYS_CTNETLINK<<8|operation, flags)
	req.Sockets = map[int]*nl.SocketHandle{unix.NETLINK_NETFILTER: socket}
	req.AddData(&nl.Nfgenmsg{NfgenFamily: family, Version: nl.NFNETLINK_V0})
	return req
}

// list calls f with the attributes of each selected entry, until f returns false.
func (t *table) list(sel selector, f func(entry []byte) bool) error {
	req := newRequest(t.listings, nl.IPCTNL_MSG_CT_GET, unix.NLM_F_DUMP, sel.family)
	tuple := nl.NewRtAttr(unix.NLA_F_NESTED|nl.CTA_TUPLE_ORIG, nil)
	proto := tuple.AddRtAttr(unix.NLA_F_NESTED|nl.CTA_TUPLE_PROTO, nil)
	proto.AddRtAttr(nl.CTA_PROTO_NUM, []byte{sel.protocol})
	flags := uint32(filterByProtocol)
	if sel.port != 0 {
		flags |= filterByDestinationPort
		proto.AddRtAttr(nl.CTA_PROTO_DST_PORT, nl.BEUint16Attr(sel.port))
	}
	fields := nl.NewRtAttr(unix.NLA_F_NESTED|attrFilter, nil)
	fields.AddRtAttr(attrFilterOrigFlags, nl.Uint32Attr(flags))
	req.AddData(tuple)
	req.AddData(fields)
	if sel.protocol == unix.IPPROTO_TCP {
		req.AddData(nl.NewRtAttr(nl.CTA_STATUS, nl.BEUint32Attr(0)))
		req.AddData(nl.NewRtAttr(attrStatusMask, nl.BEUint32Attr(statusSeenReply)))
	}
	return req.ExecuteIter(unix.NETLINK_NETFILTER, 0, func(msg []byte) bool {
		return len(msg) < nl.SizeofNfgenmsg || f(msg[nl.SizeofNfgenmsg:])
	})
}

// deleteMatching deletes the selected entries for which match returns true, and returns their number. The flow that
// match receives has only its protocol, TCP state, original destination and reply source.
func (t *table) deleteMatching(ctx context.Context, sel selector, match func(*netlink.ConntrackFlow) bool) (int, error) {
	var flow netlink.ConntrackFlow
	var deleted int
	var deleteErr error
	_, err := rtnetlink.List(func() (struct{}, error) {
		return struct{}{}, t.list(sel, func(entry []byte) bool {
			if parseFlow(entry, sel.family, &flow) && match(&flow) {
				if err := t.delete(sel.family, entry); err == nil {
					deleted++
				} else if !errors.Is(err, unix.ENOENT) { // ENOENT: the entry has expired
					deleteErr = err
				}
			}
			return ctx.Err() == nil
		})
	})
	return deleted, errors.Join(err, deleteErr, ctx.Err())
}

// delete removes one entry. Its ID protects a newer entry with the same tuple.
func (t *table) delete(family uint8, entry []byte) error {
	req := newRequest(t.deletions, nl.IPCTNL_MSG_CT_DELETE, unix.NLM_F_ACK, family)
	req.AddData(nl.NewRtAttr(unix.NLA_F_NESTED|nl.CTA_TUPLE_ORIG, attribute(entry, nl.CTA_TUPLE_ORIG)))
	for _, typ := range []uint16{nl.CTA_ID, nl.CTA_ZONE} {
		if value := attribute(entry, typ); value != nil {
			req.AddData(nl.NewRtAttr(int(typ), value))
		}
	}
	_, err := req.Execute(unix.NETLINK_NETFILTER, 0)
	return err
}

// parseFlow returns false for an entry without ports.
func parseFlow(entry []byte, family uint8, flow *netlink.ConntrackFlow) bool {
	src, dst := uint16(nl.CTA_IP_V4_SRC), uint16(nl.CTA_IP_V4_DST)
	if family == unix.AF_INET6 {
		src, dst = nl.CTA_IP_V6_SRC, nl.CTA_IP_V6_DST
	}
	original, reply := attribute(entry, nl.CTA_TUPLE_ORIG), attribute(entry, nl.CTA_TUPLE_REPLY)
	protocol := attribute(original, nl.CTA_TUPLE_PROTO, nl.CTA_PROTO_NUM)
	dstPort, srcPort := attribute(original, nl.CTA_TUPLE_PROTO, nl.CTA_PROTO_DST_PORT), attribute(reply, nl.CTA_TUPLE_PROTO, nl.CTA_PROTO_SRC_PORT)
	if len(protocol) != 1 || len(dstPort) != 2 || len(srcPort) != 2 {
		return false
	}
	*flow = netlink.ConntrackFlow{
		Forward: netlink.IPTuple{Protocol: protocol[0], DstIP: attribute(original, nl.CTA_TUPLE_IP, dst), DstPort: binary.BigEndian.Uint16(dstPort)},
		Reverse: netlink.IPTuple{SrcIP: attribute(reply, nl.CTA_TUPLE_IP, src), SrcPort: binary.BigEndian.Uint16(srcPort)},
	}
	if state := attribute(entry, nl.CTA_PROTOINFO, nl.CTA_PROTOINFO_TCP, nl.CTA_PROTOINFO_TCP_STATE); len(state) == 1 {
		flow.ProtoInfo = &netlink.ProtoInfoTCP{State: state[0]}
	}
	return true
}

// attribute returns the nested attribute at a path of attribute types, or nil if it is missing.
func attribute(b []byte, path ...uint16) []byte {
	if len(path) == 0 {
		return b
	}
	for len(b) >= unix.SizeofNlAttr {
		size := int(binary.NativeEndian.Uint16(b))
		if size < unix.SizeofNlAttr || size > len(b) {
			break
		}
		if binary.NativeEndian.Uint16(b[2:])&nl.NLA_TYPE_MASK == path[0] {
			return attribute(b[unix.SizeofNlAttr:size], path[1:]...)
		}
		b = b[min((size+3)&^3, len(b)):]
	}
	return nil
}
