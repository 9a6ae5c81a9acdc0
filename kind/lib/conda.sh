# shellcheck shell=bash
# This function takes programs from conda-forge, which has older releases of Kubernetes and Helm.

# conda_package NAME VERSION installs a package into build/kind/conda, and prints the directory of its programs.
conda_package() {
  local prefix=$BUILD_DIR/conda/$1-$2
  if [[ ! -e $prefix.complete ]]; then
    command -v micromamba >/dev/null || die "$1 $2 comes from conda-forge: put micromamba on the PATH (https://mamba.readthedocs.io)"
    rm -rf "$prefix"
    micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge "$1=$2" >&2 || return
    touch "$prefix.complete"
  fi
  echo "$prefix/bin"
}
