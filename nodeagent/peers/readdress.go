package peers

import "slices"

// ReplaceSeeds removes the seeds for which outdated returns true, adds the current addresses (HOST:PORT), and writes the
// file if that changed it. Unlike the peers that Update sets, seeds survive an EndpointSlice that still has old addresses.
func (s *Set) ReplaceSeeds(current []string, outdated func(seed string) bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.seeds
	kept := slices.DeleteFunc(slices.Clone(before), func(seed string) bool { return slices.Contains(current, seed) || outdated(seed) })
	if s.seeds = slices.Concat(current, kept); slices.Equal(s.seeds, before) {
		return nil
	}
	err := s.save()
	if err != nil {
		s.seeds = before // The next call must try to write the file again.
	}
	return err
}
