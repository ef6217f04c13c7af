package netrules

import "golang.org/x/sys/unix"

// Put has a key in a plain set, or not. It is the one way to change a Set that a Table has: the next Apply writes these keys,
// and looks at no others. Such a Set is in one Table, under one name.
func (s *Set) Put(key string, in bool) {
	if _, has := s.Elements[key]; has == in {
		return
	}
	if in {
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
	s.edited[key] = in
}

// edit writes what Put changed.
func (t *Table) edit(tx *transaction, name string, s *Set) {
	keys := map[bool][]string{}
	for key, in := range s.edited {
		keys[in] = append(keys[in], key)
	}
	t.elements(tx, unix.NFT_MSG_DELSETELEM, name, s, keys[false])
	t.elements(tx, unix.NFT_MSG_NEWSETELEM, name, s, keys[true])
}
