package netrules

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"
)

// Release replaces each table that the socket owns with an ordinary one that has the same rules and no number in its name.
// Those outlive the socket, and any program can change them. No packet escapes the rules meanwhile.
func (o *Owner) Release() error {
	return o.use(func() error {
		var errs []error
		for _, f := range []Family{IPv4, IPv6, Bridge} {
			errs = append(errs, o.releaseFamily(f))
		}
		return errors.Join(errs...)
	})
}

func (o *Owner) releaseFamily(f Family) error {
	tables, err := o.listTables(f)
	if err != nil {
		return err
	}
	var errs []error
	released := map[string]bool{} // A killed process can leave two copies.
	for _, t := range slices.Backward(tables) {
		if base := baseName(t.name); t.owner == o.portID && !released[base] {
			released[base] = true
			if err := o.releaseTable(f, t.name); err != nil {
				errs = append(errs, fmt.Errorf("release nf_tables table %s %s: %w", f.nftName(), t.name, err))
			}
		}
	}
	return errors.Join(errs...)
}

func (o *Owner) releaseTable(f Family, name string) error {
	const attempts = 100
	image, err := o.conn.readImage(f, name)
	for try := 1; try < attempts && errors.Is(err, errDumpInterrupted); try++ {
		image, err = o.conn.readImage(f, name)
	}
	if err != nil {
		return err
	}
	copies, err := o.listCopies(f, baseName(name))
	if err != nil {
		return err
	}
	return o.replaceCopies(f, copies, baseName(name), func(name string) error {
		return image.write(&Table{conn: o.conn, family: f, name: name})
	})
}

// tableImage is the content of a table as the kernel lists it: the attributes of each object.
type tableImage struct {
	chains, sets, rules [][]byte
	elementsBySet       map[string][][]byte
}

func (c *conn) readImage(f Family, table string) (*tableImage, error) {
	const tableAttribute = 1 // NFTA_CHAIN_TABLE, NFTA_SET_TABLE and NFTA_RULE_TABLE
	var selector attrEncoder
	selector.str(tableAttribute, table)
	image := &tableImage{elementsBySet: map[string][][]byte{}}
	for msg, objects := range map[uint16]*[][]byte{unix.NFT_MSG_GETCHAIN: &image.chains, unix.NFT_MSG_GETSET: &image.sets, unix.NFT_MSG_GETRULE: &image.rules} {
		err := c.dump(msg, f, selector.b, func(b []byte) {
			if cstring(attributeAt(b, tableAttribute)) == table { // The kernel lists the chains of all tables.
				*objects = append(*objects, bytes.Clone(b))
			}
		})
		if err != nil {
			return nil, err
		}
	}
	for _, set := range image.sets {
		name := cstring(attributeAt(set, unix.NFTA_SET_NAME))
		elements, err := c.readSortedElements(f, table, name)
		if err != nil {
			return nil, err
		}
		image.elementsBySet[name] = elements
	}
	return image, nil
}

// readSortedElements returns the elements in ascending order, in which the kernel accepts the ends of intervals.
func (c *conn) readSortedElements(f Family, table, set string) (elements [][]byte, err error) {
	var selector attrEncoder
	selector.str(unix.NFTA_SET_ELEM_LIST_TABLE, table)
	selector.str(unix.NFTA_SET_ELEM_LIST_SET, set)
	err = c.dump(unix.NFT_MSG_GETSETELEM, f, selector.b, func(b []byte) {
		forEachAttribute(attributeAt(b, unix.NFTA_SET_ELEM_LIST_ELEMENTS), func(_ uint16, e []byte) { elements = append(elements, bytes.Clone(e)) })
	})
	if err != nil {
		return nil, err
	}
	key := func(e []byte) []byte { return attributeAt(e, unix.NFTA_SET_ELEM_KEY, unix.NFTA_DATA_VALUE) }
	slices.SortFunc(elements, func(a, b []byte) int { // The end of an interval has a flag, and precedes a start with its key.
		return cmp.Or(bytes.Compare(key(a), key(b)), cmp.Compare(uint32Attribute(b, unix.NFTA_SET_ELEM_FLAGS), uint32Attribute(a, unix.NFTA_SET_ELEM_FLAGS)))
	})
	for i := 1; i < len(elements); i++ {
		if bytes.Equal(elements[i-1], elements[i]) { // See IncrementalTable.readElements.
			return nil, errDumpInterrupted
		}
	}
	return elements, nil
}

// write creates a table with this content in one transaction.
func (image *tableImage) write(t *Table) error {
	const tableAttribute = 1
	tx := t.conn.beginTransaction(0)
	t.tableOp(tx, unix.NFT_MSG_NEWTABLE)
	create := func(msg, flags uint16, kind string, attributes func(*attrEncoder)) {
		t.conn.appendOp(tx, msg, unix.NLM_F_CREATE|flags, t.family, "", func() string { return "copy " + kind }, func(b *attrEncoder) {
			b.str(tableAttribute, t.name)
			attributes(b)
		})
	}
	for _, chain := range image.chains {
		create(unix.NFT_MSG_NEWCHAIN, 0, "a chain", func(b *attrEncoder) {
			b.copyAttributes(chain, unix.NFTA_CHAIN_NAME, unix.NFTA_CHAIN_HOOK, unix.NFTA_CHAIN_POLICY, unix.NFTA_CHAIN_TYPE)
		})
	}
	for i, set := range image.sets {
		create(unix.NFT_MSG_NEWSET, 0, "a set", func(b *attrEncoder) {
			b.copyAttributes(set, unix.NFTA_SET_NAME, unix.NFTA_SET_FLAGS, unix.NFTA_SET_KEY_TYPE, unix.NFTA_SET_KEY_LEN,
				unix.NFTA_SET_DATA_TYPE, unix.NFTA_SET_DATA_LEN, unix.NFTA_SET_USERDATA)
			b.u32(unix.NFTA_SET_ID, uint32(i+1))
		})
	}
	for _, rule := range image.rules {
		create(unix.NFT_MSG_NEWRULE, unix.NLM_F_APPEND, "a rule", func(b *attrEncoder) {
			b.copyAttributes(rule, unix.NFTA_RULE_CHAIN, unix.NFTA_RULE_EXPRESSIONS, unix.NFTA_RULE_USERDATA)
		})
	}
	for set, elements := range image.elementsBySet {
		for part := range slices.Chunk(elements, 150) { // An even number keeps both ends of an interval in one message.
			create(unix.NFT_MSG_NEWSETELEM, 0, "elements of set "+set, func(b *attrEncoder) {
				b.str(unix.NFTA_SET_ELEM_LIST_SET, set)
				end := b.beginNested(unix.NFTA_SET_ELEM_LIST_ELEMENTS)
				for _, element := range part {
					b.attr(unix.NFTA_LIST_ELEM|unix.NLA_F_NESTED, element)
				}
				end()
			})
		}
	}
	if err := t.conn.commit(tx, func(uint32, []byte) {}); err != nil {
		return asOpErrors(err)
	}
	return nil
}

// copyAttributes appends the attributes of an object that have one of these types.
func (w *attrEncoder) copyAttributes(object []byte, types ...uint16) {
	forEachAttribute(object, func(typ uint16, data []byte) {
		if slices.Contains(types, typ) {
			w.attr(typ, data)
		}
	})
}
