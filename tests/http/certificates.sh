#!/bin/sh
# Creates the certificates of connection_strings.rs in the current folder, for the host db.test and the address $1.
set -eu
umask 077

request() { openssl req -new -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout "$1.key" -out "$1.csr" -subj "/CN=$2"; }
# sign NAME ISSUER EXTENSIONS [DAYS]. Without extensions, OpenSSL 3.0 writes X.509 version 1.
sign() {
  printf '%b\n' "$3" >extensions
  openssl x509 -req -in "$1.csr" -CA "$2.crt" -CAkey "$2.key" -CAcreateserial -days "${4:-2}" ${3:+-extfile extensions} -out "$1.crt"
}
# A chain for the host: issue NAME ISSUER EXTENSIONS [DAYS]
issue() { request "$1" db.test && sign "$@" && cat "$2.crt" >>"$1.crt"; }
self_signed() { openssl req -new -x509 -days 2 -nodes -text -out "$1.crt" -keyout "$1.key" -subj "/CN=$2"; }

self_signed ca authority
self_signed stranger authority
self_signed self db.test
request intermediate intermediate && sign intermediate ca basicConstraints=critical,CA:true
request restricted restricted && sign restricted ca 'basicConstraints=critical,CA:true\nnameConstraints=permitted;DNS:other.test'
request client certified && sign client ca ''
request server server && sign server ca "subjectAltName=DNS:db.test,IP:$1"

issue version1 ca ''
issue below_intermediate intermediate ''
issue common_name ca basicConstraints=CA:false
issue other_name ca subjectAltName=DNS:other.test
issue expired ca '' -1
issue forged stranger ''
issue below_client client ''
issue below_restricted restricted ''
issue for_clients ca extendedKeyUsage=clientAuth

# root NAME EXTENSIONS [DAYS]
root() {
  request "$1" "$1"
  printf '%b\n' "$2" >extensions
  openssl x509 -req -in "$1.csr" -key "$1.key" -days "${3:-2}" ${2:+-extfile extensions} -out "$1.crt"
}
authority=basicConstraints=critical,CA:true
named=subjectAltName=DNS:db.test
root old_root $authority -1
openssl x509 -in old_root.crt -key old_root.key -days 2 -out renewed_root.crt
root short_root $authority,pathlen:0
root v1_root ''
root usage_root keyUsage=keyCertSign
root unsigning_root "$authority\nkeyUsage=digitalSignature"
root clients_root "$authority\nextendedKeyUsage=clientAuth"
root pinned "basicConstraints=CA:false\n$named"
request old_intermediate old_intermediate && sign old_intermediate ca $authority -1
request too_deep too_deep && sign too_deep short_root $authority
request confined confined && sign confined restricted $authority
request unsigning unsigning && sign unsigning ca "$authority\nkeyUsage=digitalSignature"
issue for_lists ca "$named\nkeyUsage=cRLSign"
for issuer in unsigning old_root short_root v1_root usage_root unsigning_root clients_root pinned intermediate old_intermediate too_deep confined client; do
  issue "by_$issuer" $issuer $named
done
issue v1_too_deep too_deep ''

# signed_with NAME ISSUER OPTION...
signed_with() {
  name=$1 issuer=$2
  shift 2
  request "$name" db.test
  echo $named >extensions
  openssl x509 -req -in "$name.csr" -CA "$issuer.crt" -CAkey "$issuer.key" -days 2 -extfile extensions -out "$name.crt" "$@"
}
signed_with pss ca -sha384 -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest
signed_with sha512 short_root -sha512
signed_with sha1 ca -sha1
openssl req -new -x509 -days 2 -nodes -newkey rsa:1024 -out short_key.crt -keyout short_key.key -subj /CN=certified
issue wildcards ca 'subjectAltName=DNS:*.test,DNS:*.db.test'

printf '[v1]\ndatabase=index\ndefault_md=sha256\nunique_subject=no\n[v2]\ndatabase=index\ndefault_md=sha256\nunique_subject=no\ncrlnumber=number\n' >ca.conf
echo 01 >number
# list NAME ISSUER VERSION 'REVOKED...' [OPTION...]
list() {
  name=$1 issuer=$2 version=$3 revoked=$4
  shift 4
  set -- -config ca.conf -name "$version" -cert "$issuer.crt" -keyfile "$issuer.key" "$@"
  : >index
  for certificate in $revoked; do openssl ca "$@" -revoke "$certificate.crt"; done
  openssl ca "$@" -gencrl -crldays 2 -out "$name.crl"
}
list empty ca v2 ''
list revoked ca v2 'server version1 intermediate'
list v1_empty ca v1 ''
list v1_revoked ca v1 'server version1'
list old ca v2 version1 -crl_lastupdate 20200101000000Z -crl_nextupdate 20200102000000Z
list future ca v2 '' -crl_lastupdate 20990101000000Z -crl_nextupdate 20990102000000Z
list older ca v2 '' -crl_lastupdate 20200101000000Z
cat ca.crt revoked.crl >ca_with_list.crt
for signer in intermediate stranger self; do list $signer $signer v2 ''; done

# What a renewal replaces ca, server and client with.
request new_server server && sign new_server stranger "subjectAltName=IP:$1"
request new_client certified && sign new_client stranger ''

mkdir -p home/.postgresql
cp ca.crt home/.postgresql/root.crt
cp client.crt home/.postgresql/postgresql.crt
cp client.key home/.postgresql/postgresql.key
printf '# comment\r\n*:1:*:*:wrong\r\n*:*:shop:ada:s3cret\r\n*:*:*:odd:a\\://b c@&\r\n' >home/.pgpass
cp home/.pgpass public.pgpass && chmod 644 public.pgpass
printf '[other]\nuser=nobody\n\n[shop]\n# comment\nuser=ada\npassword=s3cret\ndbname=shop\nsslmode=require\n' >home/.pg_service.conf
