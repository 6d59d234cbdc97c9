# Functions that make certificates as tutorials do. Each writes NAME.crt and NAME.key into the current directory.
printf '[req]\ndistinguished_name=name\n[name]\n' >openssl.cnf
export OPENSSL_CONF=$PWD/openssl.cnf
address='subjectAltName=IP:127.0.0.1'
authority='basicConstraints=critical,CA:TRUE'

key() {
  case $2 in
    rsa) openssl genrsa -out "$1.key" 2048 ;;
    rsa-pkcs1) openssl genrsa -traditional -out "$1.key" 2048 ;;
    ed25519) openssl genpkey -algorithm ed25519 -out "$1.key" ;;
    P-*) openssl genpkey -algorithm EC -pkeyopt "ec_paramgen_curve:$2" -out "$1.key" ;;
    # This key is in the format SEC1, and a block with its parameters comes first.
    *) openssl ecparam -genkey -name "$2" -out "$1.key" ;;
  esac
}

# root NAME KEY_TYPE [EXTENSION]
root() {
  key "$1" "$2"
  openssl req -x509 -key "$1.key" -subj "/CN=$1" -addext "$authority" ${3:+-addext "$3"} -out "$1.crt"
}

# issue NAME KEY_TYPE ISSUER [EXTENSION]...: without an extension, openssl 3.0 makes a certificate of version 1.
issue() {
  key "$1" "$2"
  printf '%s\n' "${@:4}" >extensions
  openssl req -new -key "$1.key" -subj "/CN=$1" |
    openssl x509 -req -CA "$3.crt" -CAkey "$3.key" -set_serial $RANDOM ${4:+-extfile extensions} -out "$1.crt"
}

# all KEY_TYPE
all() {
  root ca "$1"
  issue server "$1" ca "$address"
  issue client "$1" ca extendedKeyUsage=clientAuth
}
