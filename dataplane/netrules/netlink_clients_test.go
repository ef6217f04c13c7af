package netrules

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"
	"testing"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// benchWriter encodes a batch, sends it as one transaction and waits for the kernel's acknowledgement.
type benchWriter func(benchBatch) error

// benchClients are the implementations that BenchmarkNetlink compares. Each keeps its socket open between writes.
var benchClients = []struct {
	name string
	open func(testing.TB) benchWriter
}{
	{"netrules", openNetrulesClient},
	{"google", openGoogleClient},
	{"mdlayher", openMdlayherClient},
}

const benchComment = "default/web:http"

func openNetrulesClient(b testing.TB) benchWriter {
	c, err := dialNetfilter()
	noError(b, err)
	b.Cleanup(func() { noError(b, c.close()) })
	return func(batch benchBatch) error { return c.commit(encodeBatch(c, batch), nil) }
}

// encodeBatch encodes a batch with this package's encoder.
func encodeBatch(c *conn, batch benchBatch) *transaction {
	tx := c.beginTransaction(0)
	tx.encoded = slices.Grow(tx.encoded, 48*len(batch.elements)) // as in the product
	elements := func(msg, flags uint16, part []benchElement) {
		c.appendOp(tx, msg, flags, IPv4, "", func() string { return "elements" }, func(w *attrEncoder) {
			w.str(unix.NFTA_SET_ELEM_LIST_TABLE, benchTable)
			w.str(unix.NFTA_SET_ELEM_LIST_SET, benchMap.Name)
			end := w.beginNested(unix.NFTA_SET_ELEM_LIST_ELEMENTS)
			for _, e := range part {
				if msg == unix.NFT_MSG_DELSETELEM {
					e.value = nil
				}
				benchMap.encodeElement(w, string(e.key), string(e.value))
			}
			end()
		})
	}
	for part := range slices.Chunk(batch.elements, benchElementsPerMessage) {
		if batch.replacesExisting {
			elements(unix.NFT_MSG_DELSETELEM, 0, part)
		}
		elements(unix.NFT_MSG_NEWSETELEM, unix.NLM_F_CREATE, part)
	}
	w := Writer{conn: c, family: IPv4}
	for _, chain := range batch.chains {
		key, verb := chainKey{benchTable, chain.name}, opNewChain
		if batch.replacesExisting {
			verb = opFlush
		}
		w.encodeOp(tx, &op{verb: verb, key: key})
		for _, to := range chain.endpoints {
			rule := Rule{Proto: unix.IPPROTO_TCP, Comment: benchComment, Do: Action{Verb: DNAT, To: to}}
			w.encodeOp(tx, &op{verb: opAppend, key: key, rule: rule.encode(IPv4)})
		}
	}
	return tx
}

// enlargeBuffers makes room for a whole batch, and for the replies that google/nftables requests for every message.
func enlargeBuffers(c *netlink.Conn) error {
	return errors.Join(c.SetWriteBuffer(socketBufferSize), c.SetReadBuffer(8*socketBufferSize))
}

// openGoogleClient uses google/nftables for both the encoding and the socket. It does not compute fingerprints.
func openGoogleClient(b testing.TB) benchWriter {
	c, err := nftables.New(nftables.AsLasting(), nftables.WithSockOptions(enlargeBuffers))
	noError(b, err)
	b.Cleanup(func() { noError(b, c.CloseLasting()) })
	table := &nftables.Table{Name: benchTable, Family: nftables.TableFamilyIPv4}
	set := &nftables.Set{Table: table, Name: benchMap.Name, IsMap: true}
	comment := encodeRuleUserData(benchComment, fingerprint{})
	elements := make([]nftables.SetElement, benchElementsPerMessage)
	return func(batch benchBatch) error {
		for part := range slices.Chunk(batch.elements, benchElementsPerMessage) {
			if batch.replacesExisting {
				for i, e := range part {
					elements[i] = nftables.SetElement{Key: e.key}
				}
				noError(b, c.SetDeleteElements(set, elements[:len(part)]))
			}
			for i, e := range part {
				elements[i] = nftables.SetElement{Key: e.key, Val: e.value}
			}
			noError(b, c.SetAddElements(set, elements[:len(part)]))
		}
		for _, want := range batch.chains {
			chain := &nftables.Chain{Table: table, Name: want.name}
			if batch.replacesExisting {
				c.FlushChain(chain)
			} else {
				c.AddChain(chain)
			}
			for _, to := range want.endpoints {
				c.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: googleDNAT(to), UserData: comment})
			}
		}
		return c.Flush()
	}
}

func googleDNAT(to netip.AddrPort) []expr.Any {
	ip := to.Addr().AsSlice()
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{unix.IPPROTO_TCP}},
		&expr.Counter{},
		&expr.Target{Name: "DNAT", Rev: 2, Info: &xt.NatRange2{NatRange: xt.NatRange{
			Flags: uint(xt.NatRangeMapIPs | xt.NatRangeProtoSpecified),
			MinIP: ip, MaxIP: ip, MinPort: to.Port(), MaxPort: to.Port(),
		}}},
	}
}

// openMdlayherClient uses the socket of mdlayher/netlink with this package's encoder, to measure the socket alone.
// Like conn, it requests one acknowledgement per batch.
func openMdlayherClient(b testing.TB) benchWriter {
	c, err := netlink.Dial(unix.NETLINK_NETFILTER, &netlink.Config{MessageBufferSize: 32 << 10})
	noError(b, err)
	b.Cleanup(func() { noError(b, c.Close()) })
	noError(b, enlargeBuffers(c))
	var encoder conn
	return func(batch benchBatch) error {
		tx := encodeBatch(&encoder, batch)
		messages := make([]netlink.Message, 0, len(tx.opDescriptions)+2)
		for rest := tx.encoded; len(rest) > 0; {
			size := binary.NativeEndian.Uint32(rest)
			messages = append(messages, netlink.Message{Data: rest[unix.SizeofNlMsghdr:size], Header: netlink.Header{
				Type:  netlink.HeaderType(binary.NativeEndian.Uint16(rest[4:])),
				Flags: netlink.HeaderFlags(binary.NativeEndian.Uint16(rest[6:])),
			}})
			rest = rest[size:]
		}
		messages[len(messages)-1].Header.Flags |= netlink.Acknowledge
		end := messages[0]
		end.Header.Type = unix.NFNL_MSG_BATCH_END
		if _, err := c.SendMessages(append(messages, end)); err != nil {
			return err
		}
		_, err := c.Receive()
		return err
	}
}
