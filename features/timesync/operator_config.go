package timesync

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// chrony's directives are not case-sensitive.
var (
	accessRule       = regexp.MustCompile(`(?mi)^\s*(allow|deny)\b`)
	includeDirective = regexp.MustCompile(`(?mi)^\s*(include|confdir|sourcedir)[ \t]+(.*)`)
	includedFiles    = map[string]string{"confdir": "/*.conf", "sourcedir": "/*.sources"}
)

// operatorConfig returns the text of chrony.conf and of all files that it includes, except Tripod's.
func (h Host) operatorConfig() string {
	var config strings.Builder
	paths := []string{"/etc/chrony/chrony.conf"}
	for i := 0; i < len(paths); i++ {
		text := h.read(paths[i])
		config.WriteString(text + "\n")
		for _, directive := range includeDirective.FindAllStringSubmatch(text, -1) {
			for argument := range strings.FieldsSeq(directive[2]) {
				files, _ := filepath.Glob(h.root + argument + includedFiles[strings.ToLower(directive[1])]) // chrony reports a bad pattern.
				for _, file := range files {
					if path := strings.TrimPrefix(file, h.root); path != configFile && !slices.Contains(paths, path) {
						paths = append(paths, path)
					}
				}
			}
		}
	}
	return config.String()
}

func (h Host) operatorConfigHash() string {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(h.operatorConfig())))
}

// hasAccessRules reports whether the operator has chosen which clients chrony serves.
func (h Host) hasAccessRules() bool { return accessRule.MatchString(h.operatorConfig()) }
