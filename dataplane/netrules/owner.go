package netrules

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// Owner is the netlink socket that owns protected tables (NFT_TABLE_F_OWNER). The kernel refuses changes to them from
// any other socket, and skips them when the rule set is flushed. It deletes them when the last descriptor of the socket
// is closed, so the caller must either give the socket to another process or call Release before it exits.
//
// Several processes may hold the socket, but only one may use it at a time. An Owner is safe for concurrent use.
type Owner struct {
	socket *os.File
	portID uint32 // identifies the socket in the kernel's tables

	mu       sync.Mutex
	conn     *conn
	saved    savedRuleSet
	closed   bool
	prepared bool
	protects bool // false if the kernel lacks the owner flag
}

// NewOwner opens a socket in the network namespace of the calling thread. savedRules is the file from which the host
// loads its firewall, normally SavedRulesFile. Protected tables avoid the names in it.
func NewOwner(savedRules string) (*Owner, error) {
	c, err := dialNetfilter()
	if err != nil {
		return nil, err
	}
	socket := os.NewFile(uintptr(c.fd), "nftables")
	o, err := AdoptOwner(socket, savedRules)
	if err != nil {
		return nil, errors.Join(err, socket.Close())
	}
	return o, nil
}

// AdoptOwner is NewOwner for the socket of an earlier Owner. If it succeeds, Close closes the socket.
func AdoptOwner(socket *os.File, savedRules string) (*Owner, error) {
	fd := int(socket.Fd())
	address, err := unix.Getsockname(fd)
	if err != nil {
		return nil, fmt.Errorf("inspect the socket that owns the nftables tables: %w", err)
	}
	protocol, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PROTOCOL)
	if err != nil {
		return nil, fmt.Errorf("inspect the socket that owns the nftables tables: %w", err)
	}
	local, isNetlink := address.(*unix.SockaddrNetlink)
	if !isNetlink || protocol != unix.NETLINK_NETFILTER || local.Pid == 0 {
		return nil, errors.New("the socket that should own the nftables tables is not a bound netfilter socket")
	}
	return &Owner{socket: socket, portID: local.Pid, conn: newConn(fd), saved: savedRuleSet{path: savedRules}}, nil
}

// SyscallConn implements syscall.Conn, so that the socket can be passed to another process.
func (o *Owner) SyscallConn() (syscall.RawConn, error) { return o.socket.SyscallConn() }

// Close closes this descriptor of the socket.
func (o *Owner) Close() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
	return o.socket.Close()
}

// use calls f with exclusive access to the socket.
func (o *Owner) use(f func() error) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return os.ErrClosed
	}
	if !o.prepared {
		if err := o.prepare(); err != nil {
			return err
		}
		o.prepared = true
	}
	return f()
}

// prepare discards the replies that a killed process left in the socket, and tests whether the kernel has the owner flag.
func (o *Owner) prepare() error {
	for {
		_, _, err := unix.Recvfrom(o.conn.fd, o.conn.readBuf, unix.MSG_DONTWAIT)
		if errors.Is(err, unix.EAGAIN) {
			break
		}
		if err != nil && !errors.Is(err, unix.EINTR) && !errors.Is(err, unix.ENOBUFS) {
			return fmt.Errorf("discard old replies of nf_tables: %w", err)
		}
	}
	err := o.deleteTable(&Table{conn: o.conn, family: IPv4, name: "tripod_probe", owned: true})
	if errors.Is(err, unix.EINVAL) { // Linux before 5.12
		return nil
	}
	o.protects = err == nil
	return err
}

// deleteTable succeeds for a missing table too, which it first creates in the same transaction.
func (o *Owner) deleteTable(t *Table) error {
	tx := o.conn.beginTransaction(0)
	t.tableOp(tx, unix.NFT_MSG_NEWTABLE)
	t.tableOp(tx, unix.NFT_MSG_DELTABLE)
	if err := o.conn.commit(tx, func(uint32, []byte) {}); err != nil {
		return fmt.Errorf("delete nf_tables table %s %s: %w", t.family.nftName(), t.name, asOpErrors(err))
	}
	return nil
}

// kernelTable describes a table in the kernel.
type kernelTable struct {
	name  string
	owner uint32 // the port ID of the owning socket, or 0
}

func (o *Owner) listTables(f Family) (tables []kernelTable, err error) {
	const ownerAttribute = 7 // NFTA_TABLE_OWNER
	err = o.conn.dump(unix.NFT_MSG_GETTABLE, f, nil, func(b []byte) {
		tables = append(tables, kernelTable{cstring(attributeAt(b, unix.NFTA_TABLE_NAME)), uint32Attribute(b, ownerAttribute)})
	})
	if errors.Is(err, errDumpInterrupted) {
		return o.listTables(f)
	}
	if err != nil {
		return nil, fmt.Errorf("list nf_tables tables: %w", err)
	}
	return tables, nil
}

// listCopies lists the tables whose name is base, with or without a number.
func (o *Owner) listCopies(f Family, base string) ([]kernelTable, error) {
	tables, err := o.listTables(f)
	return slices.DeleteFunc(tables, func(t kernelTable) bool { return baseName(t.name) != base }), err
}

// isForeign reports whether another socket owns the table, as nft does while it loads a saved copy.
func (o *Owner) isForeign(t kernelTable) bool { return t.owner != 0 && t.owner != o.portID }

// replaceCopies replaces all copies of a table with one that write creates under the given name.
//
// A packet evaluates each base chain in the generation that is current when it gets there. If one transaction deleted the
// old table and created the new one, a packet could therefore find both empty. So each table is deleted only after its
// successor was committed, and a temporary copy stands in while a name is reused.
func (o *Owner) replaceCopies(f Family, copies []kernelTable, name string, write func(name string) error) error {
	exists := func(name string) bool {
		return slices.ContainsFunc(copies, func(t kernelTable) bool { return t.name == name })
	}
	steps := []string{name}
	if exists(name) {
		steps = []string{firstFreeName(baseName(name), exists), name}
	}
	previous := slices.DeleteFunc(slices.Clone(copies), o.isForeign)
	for _, next := range steps {
		if err := write(next); err != nil {
			return err
		}
		for _, t := range previous {
			if err := o.deleteTable(&Table{conn: o.conn, family: f, name: t.name}); err != nil {
				return err
			}
		}
		previous = []kernelTable{{name: next}}
	}
	return nil
}
