package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"syscall"

	"github.com/google/renameio/v2"
	"github.com/urfave/cli/v2"

	"backhand/agent/config"
	"backhand/gossip/text/human"
	"backhand/gossip/wire"
)

func keygenCommand() *cli.Command {
	return &cli.Command{
		Name:  "keygen",
		Usage: "generate a key that authenticates traffic between agents", ArgsUsage: "[FILE]",
		Description: "Keys authenticate beats (heartbeats) and hops (requests forwarded between " +
			"agents). All hosts of a cluster need the same keys, in the file named by " +
			"gossip.keys. A running agent reloads that file when it changes.\n\n" +
			"Without FILE, prints one line for a key file. With FILE, creates it with key 1, or " +
			"appends the next key, marked receive-only. The rollout steps are printed on " +
			"standard error.",
		Flags: []cli.Flag{
			&cli.IntFlag{
				Name: "number", Value: 1,
				Usage: "the key's `NUMBER`, from 1 to 255; only without FILE",
			},
		},
		Action: withArgs(0, 1, func(c *cli.Context) error {
			n := c.Int("number")
			switch {
			case n < 1 || n > math.MaxUint8:
				return usagef("keygen: --number is %d, want a number from 1 to 255", n)
			case c.Args().Present() && c.IsSet("number"):
				return usagef("keygen: a key added to a file gets the next number: remove --number")
			case c.Args().Present():
				return addKey(c.Args().First(), c.App.ErrWriter)
			}
			fmt.Fprintln(c.App.Writer, wire.NewKey(uint8(n)).Line())
			return nil
		}),
	}
}

const keyFileHeader = `# backhand keys: NUMBER SECRET [receive-only], the same on all hosts. The agent
# sends with the highest key that is not receive-only. Anyone with a key can impersonate a node.
`

// addKey adds the next key to a key file, creating it if needed, and prints the rollout steps to w.
func addKey(file string, w io.Writer) error {
	file, err := filepath.Abs(file) // gossip.keys needs an absolute path
	if err != nil {
		return fmt.Errorf("key file: %w", err)
	}
	target, err := filepath.EvalSymlinks(file) // write to the target, so a symlink is preserved
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if err := writeKeyFile(file, keyFileHeader+wire.NewKey(1).Line()+"\n", nil); err != nil {
			return err
		}
		fmt.Fprintf(w, firstKeyInstructions, file)
		return nil
	case err != nil:
		return fmt.Errorf("key file: %w", err)
	}
	keys, err := config.ReadKeys(target)
	if err != nil && !errors.Is(err, wire.ErrNoKey) {
		return err
	}
	key, err := nextKey(target, keys)
	if err != nil {
		return err
	}
	if err := appendKeyLine(target, key.Line()); err != nil {
		return err
	}
	if key.ID == 1 {
		fmt.Fprintf(w, firstKeyInstructions, file)
	} else {
		fmt.Fprintf(w, keyRotationInstructions, file, key.ID)
	}
	return nil
}

func appendKeyLine(file, line string) error {
	st, err := os.Stat(file)
	if err != nil {
		return fmt.Errorf("key file: %w", err)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return fmt.Errorf("key file: %w", err)
	}
	text = human.Decode(text)
	if len(text) > 0 && !bytes.HasSuffix(text, []byte("\n")) {
		text = append(text, '\n')
	}
	text = append(text, line+"\n"...)
	if _, err := wire.ParseKeys(text); err != nil {
		return fmt.Errorf("cannot add a key to %s: %w", file, err)
	}
	return writeKeyFile(file, string(text), st)
}

// nextKey generates a key whose ID is one above the highest ID in keys.
func nextKey(file string, keys []wire.Key) (wire.Key, error) {
	highest := uint8(0)
	for _, k := range keys {
		highest = max(highest, k.ID)
	}
	if highest == math.MaxUint8 {
		return wire.Key{}, fmt.Errorf("%s has key 255, the highest possible number: start a new "+
			"key file under another name, and roll it out like a first key", file)
	}
	key := wire.NewKey(highest + 1)
	key.ReceiveOnly = len(keys) > 0 // the first key is rolled out with key_mode instead
	return key, nil
}

// writeKeyFile atomically replaces the file. If oldInfo is not nil, its owner and mode are kept.
func writeKeyFile(file, text string, oldInfo fs.FileInfo) (err error) {
	mode := fs.FileMode(0o600)
	if oldInfo != nil {
		mode = oldInfo.Mode().Perm()
	}
	f, err := renameio.NewPendingFile(file, renameio.WithTempDir(filepath.Dir(file)), renameio.WithStaticPermissions(mode))
	if err != nil {
		return fmt.Errorf("key file: %w", err)
	}
	defer func() { err = errors.Join(err, f.Cleanup()) }()
	if oldInfo != nil {
		if st, ok := oldInfo.Sys().(*syscall.Stat_t); ok {
			if err := f.Chown(int(st.Uid), int(st.Gid)); err != nil {
				return fmt.Errorf(
					"key file: cannot preserve the owner: %w: run as root or as the file's owner", err)
			}
		}
	}
	if _, err := io.WriteString(f, text); err != nil {
		return fmt.Errorf("key file: %w", err)
	}
	if err := f.CloseAtomicallyReplace(); err != nil {
		return fmt.Errorf("key file: %w", err)
	}
	return nil
}

const (
	firstKeyInstructions = `Wrote key 1 to %s.
For a new cluster, copy it to every host and set only gossip.keys.
In a running cluster, enable it in three steps. Finish each step on all hosts before the next:
  1. Copy the file to every host, readable only by the agent (chgrp, chmod 640). In [gossip], set
       keys     = "%[1]s"
       key_mode = "receive-only"
     and reload. The status page shows when all nodes have key 1.
  2. Set key_mode = "permissive" and reload. The agent now encrypts and authenticates its beats.
     The status page lists the nodes that still send unencrypted beats.
  3. When none are left, set key_mode = "enforce" and reload. Unencrypted beats are now rejected.
The default key_mode is "enforce". If you take a step too early, 'backhand check' and
'backhand reload' list the nodes that it would cut off.
`
	keyRotationInstructions = `Added key %[2]d to %[1]s, marked receive-only.
Rotate the keys in three steps. Finish each step on all hosts before you start the next:
  1. Copy the file to every host. Agents reload it automatically.
     The status page shows when all nodes have key %[2]d.
  2. Remove receive-only from key %[2]d. The agent now sends with that key.
     The status page lists the nodes that still send with an older key.
  3. When all nodes send with key %[2]d, remove the older keys.
     The status page lists the nodes that still have them.
`
)
