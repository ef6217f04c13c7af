package restic

import (
	"errors"
	"io/fs"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
)

// knownCause matches texts that cannot be part of a file's name, unless the name quotes them.
var knownCause = sync.OnceValue(func() *regexp.Regexp {
	causes := []string{
		damageText.String(), "wrong password or no key found", "repository does not exist", "repository is already locked",
		"signal: killed", "out of memory", unreadableXattrText,
	}
	for errno := syscall.EPERM; errno <= syscall.EKEYREJECTED; errno++ {
		causes = append(causes, regexp.QuoteMeta(errno.Error()))
	}
	pattern := regexp.MustCompile(strings.Join(causes, "|"))
	pattern.Longest()
	return pattern
})

// CausesWithoutNames reports whether the text of an error can have the name of a saved file. If so, it returns the causes in
// that text, which may be stored without encryption.
func CausesWithoutNames(err error) (causes []string, hasNames bool) {
	if mismatch, ok := errors.AsType[*MismatchError](err); ok {
		return []string{mismatch.Difference}, true
	}
	_, isExit := errors.AsType[*exec.ExitError](err)
	_, isPath := errors.AsType[*fs.PathError](err)
	if !isExit && !isPath && !errors.Is(err, errIncomplete) {
		return nil, false
	}
	causes = knownCause().FindAllString(err.Error(), -1)
	slices.Sort(causes)
	return slices.Compact(causes), true
}

// shortenMiddle shortens a path or a message, whose end has the cause.
func shortenMiddle(text string) string {
	const half = 100
	if len(text) > 2*half {
		text = text[:half] + "..." + text[len(text)-half:]
	}
	return strings.ToValidUTF8(text, "?")
}
