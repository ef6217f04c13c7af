package netrules

import (
	"os"
	"path/filepath"
	"regexp"
)

// SavedRulesFile is the file that nftables.service loads.
const SavedRulesFile = "/etc/nftables.conf"

var (
	tableStatement   = regexp.MustCompile(`(?m)^[^#\n]*?\btable\s+(?:(?:ip|ip6|inet|bridge)\s+)?([\w./-]+)`)
	includeStatement = regexp.MustCompile(`(?m)^\s*include\s+"([^"]+)"`)
)

// savedRuleSet finds the tables that an nft script and its included files name. It reads a file only after a change.
type savedRuleSet struct {
	path  string // empty if there is no script
	files map[string]savedFile
}

type savedFile struct {
	info             os.FileInfo
	tables, includes []string
}

// tableNames skips the files that it cannot read, because nft could not load them either.
func (s *savedRuleSet) tableNames() map[string]bool {
	names, visited := map[string]bool{}, map[string]savedFile{}
	for pending := []string{s.path}; len(pending) > 0; pending = pending[1:] {
		path := pending[0]
		if _, done := visited[path]; done {
			continue
		}
		file, ok := s.read(path)
		if !ok {
			continue
		}
		visited[path] = file
		for _, name := range file.tables {
			names[name] = true
		}
		for _, pattern := range file.includes {
			if !filepath.IsAbs(pattern) {
				pattern = filepath.Join(filepath.Dir(s.path), pattern)
			}
			matches, _ := filepath.Glob(pattern) // A malformed pattern matches nothing.
			pending = append(pending, matches...)
		}
	}
	s.files = visited
	return names
}

func (s *savedRuleSet) read(path string) (file savedFile, ok bool) {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() {
		return file, false
	}
	if cached, found := s.files[path]; found && os.SameFile(cached.info, info) && cached.info.Size() == info.Size() && cached.info.ModTime().Equal(info.ModTime()) {
		return cached, true
	}
	script, err := os.ReadFile(path)
	if err != nil {
		return file, false
	}
	file.info = info
	for _, match := range tableStatement.FindAllSubmatch(script, -1) {
		file.tables = append(file.tables, string(match[1]))
	}
	for _, match := range includeStatement.FindAllSubmatch(script, -1) {
		file.includes = append(file.includes, string(match[1]))
	}
	return file, true
}
