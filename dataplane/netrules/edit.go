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
	if _, undone := s.pendingEdits[key]; undone {
		delete(s.pendingEdits, key)
		return
	}
	if s.pendingEdits == nil {
		s.pendingEdits = map[string]bool{}
	}
	s.pendingEdits[key] = present
}

// writeSetEdits adds the changes recorded by Put to the transaction.
func (t *Table) writeSetEdits(tx *transaction, name string, s *Set) {
	keys := map[bool][]string{}
	for key, present := range s.pendingEdits {
		keys[present] = append(keys[present], key)
	}
	t.writeElements(tx, unix.NFT_MSG_DELSETELEM, name, s, keys[false])
	t.writeElements(tx, unix.NFT_MSG_NEWSETELEM, name, s, keys[true])
}
