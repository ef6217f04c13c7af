package journal

import (
	"fmt"
	"os"
	"strings"
	"syscall"
)

// Fail prints a fatal error to standard error. In the journal, every line gets the error priority, so that journalctl
// -p warning shows why a daemon does not start. A terminal shows only the text.
func Fail(program string, err error) {
	text := program + ": " + err.Error()
	if isJournalStream(os.Stderr) {
		text = "<3>" + strings.ReplaceAll(text, "\n", "\n<3>")
	}
	fmt.Fprintln(os.Stderr, text)
}

// isJournalStream reports whether f is connected to the journal. It compares the device and inode in JOURNAL_STREAM,
// because child processes inherit the variable even if their output is redirected.
func isJournalStream(f *os.File) bool {
	fi, err := f.Stat()
	if err != nil {
		return false
	}
	st, ok := fi.Sys().(*syscall.Stat_t)
	return ok && os.Getenv("JOURNAL_STREAM") == fmt.Sprintf("%d:%d", st.Dev, st.Ino)
}
