package netrules

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// ProtectedTable is a Table that belongs to an Owner, so that no other program can change or flush it. It is not safe for
// concurrent use, but the tables of one Owner may be used concurrently.
//
// A file that declares a table which another socket owns fails to load as a whole, and would leave the host without its
// firewall. If the host's saved rule set has the table's name, the table therefore takes the name NAME_2, or the next
// free number. Tables with any of these names count as copies of this table, and are replaced by it.
type ProtectedTable struct {
	owner      *Owner
	closeOwner bool // the Owner is private to this table
	family     Family
	base       string
	table      *Table // nil until Apply has succeeded, and after the table was found changed
}

// OpenProtectedTable writes nothing. With a nil Owner, the table is not protected, outlives the process, and is in the
// network namespace of the calling thread.
func OpenProtectedTable(owner *Owner, f Family, name string) (*ProtectedTable, error) {
	if owner != nil {
		return &ProtectedTable{owner: owner, family: f, base: name}, nil
	}
	private, err := NewOwner("")
	if err != nil {
		return nil, err
	}
	private.prepared = true // Without the probe, protects stays false.
	return &ProtectedTable{owner: private, closeOwner: true, family: f, base: name}, nil
}

// Close leaves the rules in place.
func (p *ProtectedTable) Close() error {
	if p.closeOwner {
		return p.owner.Close()
	}
	return nil
}

// Apply sets the table's content. It writes the difference from the last call in one transaction, or else replaces the
// kernel's table. Every packet passes the old rules, the new rules or both.
func (p *ProtectedTable) Apply(ctx context.Context, want Content) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	err := p.owner.use(func() error {
		if p.table != nil && p.table.apply(want) == nil {
			return nil
		}
		return p.replace(want)
	})
	if err != nil {
		return fmt.Errorf("write nf_tables table %s %s: %w", p.family.nftName(), p.base, err)
	}
	return nil
}

func (p *ProtectedTable) replace(want Content) error {
	p.table = nil
	copies, err := p.owner.listCopies(p.family, p.base)
	if err != nil {
		return err
	}
	var written *Table
	err = p.owner.replaceCopies(p.family, copies, p.chooseName(copies), func(name string) error {
		written = &Table{conn: p.owner.conn, family: p.family, name: name, owned: p.owner.protects}
		return written.apply(want)
	})
	if err != nil {
		return err
	}
	p.table = written
	return nil
}

func (p *ProtectedTable) chooseName(copies []kernelTable) string {
	saved := p.owner.saved.tableNames()
	return firstFreeName(p.base, func(name string) bool {
		return saved[name] || slices.ContainsFunc(copies, func(t kernelTable) bool { return t.name == name && p.owner.isForeign(t) })
	})
}

// Intact reports whether the kernel has what Apply wrote, under the right name and without a stale copy. Otherwise the
// next Apply replaces the table.
func (p *ProtectedTable) Intact() (intact bool, err error) {
	if p.table == nil {
		return true, nil
	}
	err = p.owner.use(func() error {
		copies, err := p.owner.listCopies(p.family, p.base)
		if err != nil {
			return err
		}
		isStale := func(t kernelTable) bool { return t.name != p.table.name && !p.owner.isForeign(t) }
		if p.chooseName(copies) != p.table.name || slices.ContainsFunc(copies, isStale) {
			return nil
		}
		intact, err = p.table.Intact()
		return err
	})
	if err == nil && !intact {
		p.table = nil
	}
	return intact, err
}

// Exists reports whether the kernel has a copy of the table, regardless of who created it.
func (p *ProtectedTable) Exists() (exists bool, err error) {
	err = p.forEachCopy(func(kernelTable) error {
		exists = true
		return nil
	})
	return exists, err
}

// HasRules reports whether a copy of the table has rules in a chain.
func (p *ProtectedTable) HasRules(chain string) (has bool, err error) {
	err = p.forEachCopy(func(t kernelTable) error {
		n, err := p.owner.conn.countRules(p.family, t.name, chain)
		has = has || n > 0
		return err
	})
	return has, err
}

// Delete removes all copies of the table. A missing table is not an error.
func (p *ProtectedTable) Delete() error {
	p.table = nil
	return p.forEachCopy(func(t kernelTable) error {
		if p.owner.isForeign(t) {
			return fmt.Errorf("cannot delete nf_tables table %s %s, because another process owns it", p.family.nftName(), t.name)
		}
		return p.owner.deleteTable(&Table{conn: p.owner.conn, family: p.family, name: t.name})
	})
}

func (p *ProtectedTable) forEachCopy(f func(kernelTable) error) error {
	return p.owner.use(func() error {
		copies, err := p.owner.listCopies(p.family, p.base)
		if err != nil {
			return err
		}
		var errs []error
		for _, t := range copies {
			errs = append(errs, f(t))
		}
		return errors.Join(errs...)
	})
}

// firstFreeName returns the first of base, base_2, base_3 and so on that is not taken.
func firstFreeName(base string, taken func(string) bool) string {
	name := base
	for n := 2; taken(name); n++ {
		name = base + "_" + strconv.Itoa(n)
	}
	return name
}

// baseName removes the number that firstFreeName adds.
func baseName(name string) string {
	trimmed := strings.TrimRight(name, "0123456789")
	if base, numbered := strings.CutSuffix(trimmed, "_"); numbered && trimmed != name {
		return base
	}
	return name
}
