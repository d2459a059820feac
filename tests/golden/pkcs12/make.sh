#!/bin/sh
# Generates the key stores in this directory, using keytool 17 and OpenSSL 3. The keys are only used for testing.
set -eu
cd "$(dirname "$0")"
rm -f ./*.p12 ./*.jks
tool() { keytool -noprompt -storepass changeit "$@"; }
new_key() { tool -genkeypair -keystore two-keys.p12 -startdate 2020/01/01 -validity 36500 "$@"; }
copy_key() { tool -importkeystore -srckeystore two-keys.p12 -srcstorepass changeit -srcalias node "$@"; }
pack() { openssl pkcs12 -export -passout pass:changeit "$@"; }

new_key -alias ca -dname CN=ca -keyalg EC -ext bc:c
new_key -alias node -dname CN=node -keyalg RSA -signer ca -ext san=ip:127.0.0.1,dns:localhost
tool -exportcert -rfc -keystore two-keys.p12 -alias ca -file ca.crt
tool -importcert -keystore keytool-trust.p12 -file ca.crt
copy_key -destkeystore keytool-pkcs12.jks
copy_key -destkeystore keytool-legacy.p12 -J-Dkeystore.pkcs12.legacy
copy_key -destkeystore real.jks -deststoretype JKS

openssl pkcs12 -in keytool-pkcs12.jks -passin pass:changeit -nodes -out node.pem
pack -in node.pem -out openssl-aes128.p12 -certpbe aes-128-cbc -keypbe aes-128-cbc
pack -in node.pem -out openssl-legacy.p12 -legacy
pack -in node.pem -out openssl-no-password.p12 -passout pass:
pack -in ca.crt -out openssl-trust.p12 -nokeys
rm node.pem
chmod 644 ./*.p12
