package env

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	v1 "k8s.io/api/core/v1"
)

// maxFileSize limits the size of an environment file in bytes, because a pod controls its content.
const maxFileSize = 1 << 20

// resolveFileKeyRef resolves a fileKeyRef, which names a variable in a file in an emptyDir volume. dir contains the pod's
// volumes by name. Symlinks cannot escape the volume.
func resolveFileKeyRef(pod *v1.Pod, dir string, ref *v1.FileKeySelector) (value string, ok bool, err error) {
	if !slices.ContainsFunc(pod.Spec.Volumes, func(v v1.Volume) bool { return v.Name == ref.VolumeName && v.EmptyDir != nil }) {
		return "", false, fmt.Errorf("fileKeyRef names volume %q, which is not an emptyDir of the pod", ref.VolumeName)
	}
	optional := ref.Optional != nil && *ref.Optional
	text, err := readInRoot(filepath.Join(dir, ref.VolumeName), ref.Path)
	if errors.Is(err, fs.ErrNotExist) && optional {
		return "", false, nil
	}
	if err == nil {
		value, ok, err = lookupVariable(text, ref.Key)
	}
	if err != nil {
		return "", false, fmt.Errorf("environment file %s in volume %s: %w", ref.Path, ref.VolumeName, err)
	}
	if !ok && !optional {
		return "", false, fmt.Errorf("couldn't find key %s in environment file %s of volume %s", ref.Key, ref.Path, ref.VolumeName)
	}
	return value, ok, nil
}

// readInRoot safely reads an untrusted path inside dir. It accepts only regular files.
func readInRoot(dir, path string) (string, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return "", err
	}
	defer root.Close()
	f, err := root.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // opening a FIFO would otherwise block
	if err != nil {
		return "", err
	}
	defer f.Close()
	if st, err := f.Stat(); err != nil || !st.Mode().IsRegular() {
		return "", errors.Join(err, errors.New("not a regular file"))
	}
	b, err := io.ReadAll(io.LimitReader(f, maxFileSize+1))
	if err != nil {
		return "", err
	}
	if len(b) > maxFileSize {
		return "", fmt.Errorf("the file is larger than %d bytes", maxFileSize)
	}
	return string(b), nil
}

// lookupVariable returns a variable from an environment file. The file consists of NAME='value' lines, blank lines and
// # comments. Quoted text is literal and may span lines. As in a shell, a space after the equals sign ends the value.
// Text after the requested variable is not validated.
func lookupVariable(text, key string) (value string, ok bool, err error) {
	text = strings.ReplaceAll(strings.TrimPrefix(text, "\ufeff"), "\r\n", "\n")
	for line := 1; text != ""; {
		current, rest, _ := strings.Cut(text, "\n")
		trimmed := strings.TrimLeft(current, " \t")
		if trimmed == "" || trimmed[0] == '#' {
			text, line = rest, line+1
			continue
		}
		name, assigned, has := strings.Cut(trimmed, "=")
		if !has || name == "" || strings.ContainsAny(name, " \t") {
			return "", false, fmt.Errorf("line %d is not of the form NAME='value'", line)
		}
		if assigned == "" || assigned[0] == ' ' || assigned[0] == '\t' {
			if name == key {
				return "", true, nil
			}
			text, line = rest, line+1
			continue
		}
		if assigned[0] != '\'' {
			return "", false, fmt.Errorf("line %d: the value of %s has no single quotes around it", line, name)
		}
		// The value may span lines.
		value, after, closed := strings.Cut(text[strings.Index(text, "='")+2:], "'")
		if !closed {
			return "", false, fmt.Errorf("line %d: the quote before the value of %s is not closed", line, name)
		}
		tail, rest, _ := strings.Cut(after, "\n")
		if tail = strings.TrimLeft(tail, " \t"); tail != "" && tail[0] != '#' {
			return "", false, fmt.Errorf("line %d: unexpected text after the value of %s", line+strings.Count(value, "\n"), name)
		}
		if name == key {
			return value, true, nil
		}
		text, line = rest, line+strings.Count(value, "\n")+1
	}
	return "", false, nil
}
