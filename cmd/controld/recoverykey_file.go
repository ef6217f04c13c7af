package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/textfile"
)

const recoveryKeyFileUsage = "write the recovery key to this file with mode 0600 instead of printing it; an existing file is never overwritten"

// recoveryKeyFile is the file that --recovery-key-file names. The zero value means that the key is printed.
type recoveryKeyFile struct {
	path      string
	recipient seal.RecoveryRecipient // of the key in the file, or empty if the file does not exist
}

// openRecoveryKeyFile reads the file, or checks that it can be created.
func openRecoveryKeyFile(path string) (recoveryKeyFile, error) {
	file := recoveryKeyFile{path: path}
	if path == "" {
		return file, nil
	}
	info, err := os.Lstat(path)
	switch {
	case path == "-", err == nil && !info.Mode().IsRegular():
		err = errors.New("this is not a regular file: name one, or omit the flag to print the key")
	case errors.Is(err, fs.ErrNotExist):
		if err = unix.Access(filepath.Dir(path), unix.W_OK); err != nil {
			err = fmt.Errorf("%w: choose a file in an existing, writable directory", err)
		}
	case err == nil:
		file.recipient, err = readRecoveryRecipient(path, info.Mode())
	}
	if err != nil {
		return file, fmt.Errorf("--recovery-key-file %s: %w", path, err)
	}
	return file, nil
}

func readRecoveryRecipient(path string, mode fs.FileMode) (seal.RecoveryRecipient, error) {
	text, err := inputlimit.File.ReadFile(path)
	if err != nil {
		return seal.RecoveryRecipient{}, err
	}
	recipient, err := seal.ParseRecoveryRecipient(string(textfile.Normalize(text)))
	if err != nil {
		return seal.RecoveryRecipient{}, fmt.Errorf("the file exists and is not overwritten (%w): choose another name", err)
	}
	if mode.Perm()&0o077 != 0 {
		return seal.RecoveryRecipient{}, errors.New("other users have access to the file: run `chmod 600` on it")
	}
	return recipient, nil
}

func (f recoveryKeyFile) write(secret string) error {
	return atomicfile.Write(f.path, strings.NewReader(secret+"\n"), 0o600)
}
