#!/bin/sh
# Prints stores.txt: key stores as the usual tools make them, so that the tests need none of those
# tools. The keys protect nothing. Needs openssl 3.0, a JDK, and python3 with the package pyjks.
set -eu
folder=$(mktemp -d)
trap 'rm -r "$folder"' EXIT
cd "$folder"
exec 3>&1 1>&2
ec="ec -pkeyopt ec_paramgen_curve:P-256"

# Without extensions the certificate is of version 1.
issue() { # name, issuer, kind of key, subject
    openssl req -newkey $3 -nodes -utf8 -multivalue-rdn -subj "$4" -keyout "$1.key" |
        openssl x509 -req -CA "$2.crt" -CAkey "$2.key" -days 36500 -out "$1.crt"
    cat "$1.key" "$1.crt" >"$1.pem"
}
export_ann() {
    openssl pkcs12 -export -in ann.pem -certfile ca.crt -iter 2 -passout pass:sesame "$@"
}
tool() {
    keytool -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -noprompt -storepass sesame "$@"
}

for name in ca twin; do
    openssl req -x509 -newkey $ec -nodes -days 36500 -subj /CN=ca -keyout $name.key -out $name.crt
done
issue rsa ca rsa:2048 /CN=localhost
issue ann ca "$ec" /O=shop/CN=ann
issue by-twin twin "$ec" /O=shop/CN=ann
issue by-ann ann "$ec" /CN=admin
issue odd ca "$ec" '/DC=org/C=DE/L=Köln/O= a,b\+"c";<d> /OU=#x=y\\z+UID=7/emailAddress=a@example.org'
cat >Subject.java <<'END'
import java.security.cert.*;

class Subject {
    public static void main(String[] args) throws Exception {
        var read = CertificateFactory.getInstance("X.509").generateCertificate(System.in);
        var name = ((X509Certificate) read).getSubjectX500Principal().getName();
        System.out.write(name.getBytes("UTF-8"));
    }
}
END
java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC Subject.java <odd.crt >odd.name

# Certificates that Java accepts and strict readers do not.
printf '[req]\ndistinguished_name=none\nstring_mask=default\n[none]\n' >old-strings.cnf
rare() { # name, subject, serial number, further options
    name=$1 subject=$2 serial=$3
    shift 3
    openssl req -x509 -config old-strings.cnf -newkey $ec -nodes -utf8 -days 36500 \
        -subj "$subject" -set_serial "$serial" -keyout "$name.key" -out "$name.crt" "$@"
    cat "$name.key" "$name.crt" >"$name.pem"
}
rare rare-ca /CN=rare 0 -addext basicConstraints=critical,CA:true,pathlen:1000
by_rare="-CA rare-ca.crt -CAkey rare-ca.key"
rare rare-strings /L=Köln/CN=Ωmega -5 $by_rare
rare rare-extensions /CN=uuid "0x$(printf 'ab%.0s' $(seq 40))" $by_rare \
    -addext 2.25.329800735698586629295641978511506172918=ASN1:NULL \
    -addext subjectAltName=DNS:köln.example,email:ö@example.org

export_ann -out openssl.p12
export_ann -out legacy.p12 -legacy
openssl pkcs12 -export -nokeys -in ca.crt -iter 2 -passout pass:sesame -out openssl-trust.p12
openssl pkcs8 -topk8 -in ann.key -iter 2 -passout pass:sesame | cat - ann.crt >encrypted.pem
for kind in jks:JKS p12:PKCS12; do
    tool -storetype "${kind#*:}" -keystore "keytool.${kind%:*}" -genkeypair -keypass sesame \
        -keyalg EC -dname CN=localhost -validity 36500
    tool -storetype "${kind#*:}" -keystore "keytool-trust.${kind%:*}" -importcert -file ca.crt
done
openssl x509 -in rsa.crt -outform DER -out certificate.der
openssl rsa -in rsa.key -traditional -outform DER -out key.der
python3 - <<'END'
import jks

certificate, key = (open(name + ".der", "rb").read() for name in ("certificate", "key"))
entry = jks.PrivateKeyEntry.new("server", [certificate], key, "rsa_raw")
jks.KeyStore.new("jks", [entry]).save("pyjks.jks", "sesame")
END

echo "Files for tests, in base64. make_stores.sh has made them." >&3
for file in ca.crt ann.crt odd.name *.pem *.p12 *.jks; do
    printf '\n%s\n' "$file"
    base64 -w 100 "$file"
done >&3
