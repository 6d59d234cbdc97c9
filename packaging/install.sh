#!/bin/sh
# Installs etcdtop @VERSION@ with its manual pages and completions, after it has verified the checksum of the archive.
set -eu

version=@VERSION@
from=@REPOSITORY@/releases/download/v$version
# The files next to this script are the default, unless they belong to another user: in /tmp, any user can create them.
# If a shell reads this script from a pipe, $0 is the name of the shell.
owner() { stat -c %u "$1" 2>/dev/null; }
case $0 in
  *install.sh)
    if sums_owner=$(owner "$(dirname "$0")/SHA256SUMS") && [ "$sums_owner" = "$(owner "$0")" ]; then from=$(dirname "$0"); fi
    ;;
esac
prefix=/usr/local
action=install

usage() {
  cat <<TEXT
usage: sh install.sh [--from DIRECTORY|URL] [--prefix DIRECTORY] [--uninstall]

  --from       the directory or URL with the archive and SHA256SUMS
               default: $from
  --prefix     install into DIRECTORY/bin and DIRECTORY/share; default: $prefix
  --uninstall  remove the installed files; the config file, the journal and snapshots are kept
TEXT
}

die() {
  printf 'install.sh: %s\n' "$*" >&2
  exit 1
}

have() { command -v "$1" >/dev/null 2>&1; }

# fetch NAME: copies a file of the release to $work.
fetch() {
  case $from in
    http://* | https://*)
      if have curl; then curl -fsSL -o "$work/$1" "$from/$1"; else wget -q -O "$work/$1" "$from/$1"; fi
      ;;
    *) [ -f "$from/$1" ] && cp "$from/$1" "$work/$1" ;;
  esac
}

# put MODE FILE TARGET: a rename replaces the file, so a running etcdtop continues, and a timer never starts an incomplete file.
put() {
  mkdir -p "$(dirname "$prefix/$3")"
  cp "$2" "$prefix/$3.new"
  chmod "$1" "$prefix/$3.new"
  mv -f "$prefix/$3.new" "$prefix/$3"
}

install_files() {
  case "$(uname -s) $(uname -m)" in
    "Linux x86_64" | "Linux aarch64") name=etcdtop-$version-$(uname -m)-unknown-linux-gnu ;;
    *) die "there is no program for $(uname -s) on $(uname -m). Build it from source: cargo install --locked --path ." ;;
  esac
  have sha256sum || die "sha256sum is missing, so the archive cannot be verified. Install coreutils."
  umask 022
  mkdir -p "$prefix/bin" 2>/dev/null && [ -w "$prefix/bin" ] ||
    die "cannot write to $prefix/bin. Run this script as root, or use --prefix ~/.local"
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  trap 'exit 1' HUP INT TERM

  fetch SHA256SUMS || die "cannot get $from/SHA256SUMS. Use --from with the directory of the release files."
  # The xz of busybox has no --version, and cannot read the archive.
  if xz --version >/dev/null 2>&1 && fetch "$name.tar.xz" 2>/dev/null; then
    archive=$name.tar.xz unpack=xz
  else
    archive=$name.tar.gz unpack=gzip
    fetch "$archive" || die "cannot get $from/$archive"
  fi
  found=$(cd "$work" && sha256sum "$archive")
  grep -qxF "$found" "$work/SHA256SUMS" ||
    die "the checksum of $archive differs from SHA256SUMS, so nothing was installed. Get both files again."
  "$unpack" -dc "$work/$archive" | tar -xf - -C "$work"

  files=$work/$name
  put 755 "$files/etcdtop" bin/etcdtop
  ln -sf etcdtop "$prefix/bin/kubectl-etcdtop"
  put 755 "$files/completions/kubectl_complete-etcdtop" bin/kubectl_complete-etcdtop
  put 644 "$files/completions/etcdtop.bash" share/bash-completion/completions/etcdtop
  put 644 "$files/completions/etcdtop.zsh" share/zsh/site-functions/_etcdtop
  put 644 "$files/completions/etcdtop.fish" share/fish/vendor_completions.d/etcdtop.fish
  for page in "$files"/man/*.1; do put 644 "$page" "share/man/man1/${page##*/}"; done
  installed=$("$prefix/bin/etcdtop" --version)
  echo "Installed $installed. To start it, run: $prefix/bin/etcdtop"
  warn_if_sudo_cannot_find_it
}

# sudo has its own PATH. On RHEL, it lacks /usr/local/bin. Only root asks sudo, because sudo reports the calls of other users.
warn_if_sudo_cannot_find_it() {
  [ "$(id -u)" = 0 ] || return 0
  [ "$prefix" = /usr/local ] || return 0
  [ "$(sudo -n sh -c 'command -v etcdtop || echo missing' 2>/dev/null </dev/null)" = missing ] || return 0
  echo "install.sh: warning: sudo does not search $prefix/bin, so 'sudo etcdtop' fails. Run: sudo ln -sf $prefix/bin/etcdtop /usr/bin/" >&2
}

remove_files() {
  [ -e "$prefix/bin/etcdtop" ] || die "there is nothing to remove in $prefix. If etcdtop is elsewhere, use --prefix."
  [ -w "$prefix/bin" ] || die "cannot write to $prefix/bin. Run this script as root."
  cd "$prefix"
  rm -f bin/etcdtop bin/kubectl-etcdtop bin/kubectl_complete-etcdtop share/man/man1/etcdtop.1 share/man/man1/etcdtop-*.1 \
    share/bash-completion/completions/etcdtop share/zsh/site-functions/_etcdtop share/fish/vendor_completions.d/etcdtop.fish
  echo "Removed etcdtop from $prefix. The config file, the journal and snapshots are kept."
}

# Nothing runs before the last line, so a download of this script that ends early changes nothing.
main() {
  while [ $# -gt 0 ]; do
    case $1 in
      --from=*) from=${1#*=} ;;
      --prefix=*) prefix=${1#*=} ;;
      --from | --prefix)
        [ -n "${2:-}" ] || die "$1 needs a value. See --help."
        if [ "$1" = --from ]; then from=$2; else prefix=$2; fi
        shift
        ;;
      --uninstall) action=remove ;;
      -h | --help) usage && exit ;;
      *) die "unknown argument $1. See --help." ;;
    esac
    shift
  done
  [ -n "$prefix" ] || die "--prefix needs a value. See --help."
  if [ "$action" = install ]; then install_files; else remove_files; fi
}

main "$@"
