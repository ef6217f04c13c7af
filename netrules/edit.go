package netrules

import "golang.org/x/sys/unix"

// Put adds a key to a plain set, or removes it if present is false. It is the only way to modify a Set after passing it
// to a Table. The next Apply writes the modified keys without comparing the others. A Set modified by Put must belong
// to one Table, under one name.
func (s *Set) Put(key string, present bool) {
	if _, has := s.Elements[key]; has == present {
		return
	}
	if present {
		s.Elements[key] = ""
	} else {
		delete(s.Elements, key)
	}
	if _, undone := s.edited[key]; undone {
		delete(s.edited, key)
		return
	}
	if s.edited == nil {
		s.edited = map[string]bool{}
	}
	s.edited[key] = present
}

// writeEdits adds the changes recorded by Put to the transaction.
func (t *Table) writeEdits(tx *transaction, name string, s *Set) {
	keys := map[bool][]string{}
	for key, present := range s.edited {
		keys[present] = append(keys[present], key)
	}
	t.writeElements(tx, unix.NFT_MSG_DELSETELEM, name, s, keys[false])
	t.writeElements(tx, unix.NFT_MSG_NEWSETELEM, name, s, keys[true])
}
