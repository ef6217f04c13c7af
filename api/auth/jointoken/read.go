package jointoken

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/tripod-cluster/tripod/internal/host/textfile"
	"github.com/tripod-cluster/tripod/internal/pki"
)

const maxFileSize = 64 << 10

// FileFlagUsage describes the --token-file flag of the join commands.
const FileFlagUsage = `read the token from this file, or from standard input if it is "-"; the argument is then only HOST, and is optional if the file has TOKEN@HOST`

// ReadArgument returns TOKEN@HOST for a join command. args has at most one element, and file is the value of
// --token-file. Without a file, the argument is TOKEN@HOST, or "-" for standard input. With a file, the argument is HOST,
// and replaces any host in the file.
func ReadArgument(args []string, file string, stdin io.Reader) (string, error) {
	switch {
	case file == "" && len(args) == 0:
		return "", errors.New("no join token was given: pass TOKEN@HOST, or --token-file FILE and HOST")
	case file == "" && args[0] == "-":
		var line string
		text := transform.NewReader(io.LimitReader(stdin, maxFileSize), unicode.BOMOverride(transform.Nop))
		if _, err := fmt.Fscan(text, &line); err != nil { // on a terminal, Enter ends the input
			return "", fmt.Errorf("read TOKEN@HOST from standard input: %w", err)
		}
		return line, nil
	case file == "":
		return args[0], nil
	case len(args) > 0 && (args[0] == "-" || strings.Contains(args[0], "@") || looksLikeToken(args[0])):
		return "", errors.New("with --token-file, the argument must be only the address of a peer")
	}
	words, err := ReadFile(file, stdin)
	if err != nil {
		return "", err
	}
	if len(words) > 1 {
		return "", errors.New("the token file has more than one word: it must contain only TOKEN or TOKEN@HOST")
	}
	token, host, _ := strings.Cut(words[0], "@")
	if len(args) > 0 {
		host = args[0]
	}
	if host == "" {
		return "", errors.New("the token file names no host: pass the address of a peer as the argument")
	}
	return token + "@" + host, nil
}

// ReadFile returns the words of a token file, of which there is at least one. The name "-" means stdin.
func ReadFile(name string, stdin io.Reader) ([]string, error) {
	if name != "-" {
		file, err := os.Open(name)
		if errors.Is(err, fs.ErrNotExist) && looksLikeToken(name) {
			return nil, errors.New("--token-file takes the name of a file, not the token itself")
		}
		if err != nil {
			return nil, fmt.Errorf("read the token file: %w", err)
		}
		defer file.Close()
		stdin = file
	}
	text, err := io.ReadAll(io.LimitReader(stdin, maxFileSize+1))
	if err != nil {
		return nil, fmt.Errorf("read the token file: %w", err)
	}
	words := strings.Fields(string(textfile.Normalize(text)))
	if len(words) == 0 || len(text) > maxFileSize {
		return nil, errors.New("the token file is empty or too large: check the value of --token-file")
	}
	return words, nil
}

func looksLikeToken(s string) bool {
	return strings.HasPrefix(s, "tripod1.peer.") || strings.HasPrefix(s, "tripod1.node.")
}

// Parse is like pki.ParseToken, but also accepts a pre-shared token, whose CAHash is empty until Resolve sets it.
func Parse(line string) (token pki.Token, server string, err error) {
	word, host, _ := strings.Cut(strings.TrimSpace(line), "@")
	if strings.Count(word, ".") != 3 {
		return pki.ParseToken(line)
	}
	token, server, err = pki.ParseToken(word + "." + strings.Repeat("0", 64) + "@" + host)
	token.CAHash = ""
	return token, server, err
}

// ParsePreshared parses a pre-shared token without a host. The error does not quote the input.
func ParsePreshared(word string) (pki.Token, error) {
	token, _, err := Parse(word + "@host")
	if err != nil || Preshared(token) != word {
		return pki.Token{}, errors.New("a pre-shared token has the form tripod1.ROLE.ID.SECRET, where ROLE is peer or node, and ID and SECRET are 6 and 16 characters of a-z and 0-9: create one with `controld token generate`")
	}
	return token, nil
}

// Preshared returns the text form of a token without its CA hash. It is a secret.
func Preshared(token pki.Token) string { return strings.TrimSuffix(token.Word(), "."+token.CAHash) }
