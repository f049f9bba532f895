#!/usr/bin/env perl
# A small web server for examples/web.yaml. Serves the files in a directory and requires a configuration file that contains
# a secret. The server is independent of Anneal, and is written in Perl because every Debian system has Perl installed.
#
#     perl webserver.pl --port 8080 --root site --config server.conf
#
# The configuration consists of `key = value` lines. `token` is required and `title` is optional. /status requires the token:
#
#     curl http://127.0.0.1:8080/health
#     curl -H 'Authorization: Bearer TOKEN' http://127.0.0.1:8080/status
use strict;
use warnings;
use Getopt::Long;
use IO::Socket::INET;

# Per-request timeout. Requests are served one at a time, so an idle client blocks the others for this long.
my $timeout_seconds = 5;

my ($port, $root, $config);
GetOptions('port=i' => \$port, 'root=s' => \$root, 'config=s' => \$config)
    && defined $port && defined $root && defined $config
    or die "usage: webserver.pl --port PORT --root DIRECTORY --config FILE\n";

my %settings = (title => 'untitled');
open my $lines, '<', $config or die "webserver: $config: $!\n";
while (my $line = <$lines>) {
    next if $line =~ /^\s*(#|$)/;
    my ($key, $value) = $line =~ /^\s*(token|title)\s*=\s*(.*?)\s*$/
        or die "webserver: $config: line $.: expected token = VALUE or title = VALUE\n";
    $settings{$key} = $value;
}
close $lines;
die "webserver: $config: token is missing\n" unless length($settings{token} // '');

my $listener = IO::Socket::INET->new(LocalAddr => '127.0.0.1', LocalPort => $port, Listen => 64, ReuseAddr => 1)
    or die "webserver: 127.0.0.1:$port: $@\n";
$| = 1;
$SIG{PIPE} = 'IGNORE';
printf "listening on 127.0.0.1:%d\n", $listener->sockport;

while (1) {
    my $client = $listener->accept or next;
    eval {
        local $SIG{ALRM} = sub { die "too slow\n" };
        alarm $timeout_seconds;
        handle_request($client);
        alarm 0;
    };
    alarm 0;
    close $client;
}

sub handle_request {
    my ($client) = @_;
    my ($path) = (<$client> // '') =~ m{^GET\s+(/[^\s?]*)} or return reply($client, 400, 'text/plain', "GET only\n");
    my $authorization = '';
    while (defined(my $header = <$client>)) {
        last if $header =~ /^\r?\n$/;
        $authorization = $1 if $header =~ /^authorization:\s*(.*?)\s*$/i;
    }
    # The server is healthy if the index page exists.
    if ($path eq '/health') {
        return reply($client, 200, 'application/json', qq({"status":"ok"}\n)) if -f "$root/index.html";
        return reply($client, 503, 'application/json', qq({"status":"no index.html"}\n));
    }
    if ($path eq '/status') {
        return reply($client, 401, 'application/json', qq({"error":"wrong token"}\n))
            if $authorization ne "Bearer $settings{token}";
        my $title = $settings{title} =~ s/(["\\])/\\$1/gr;
        my $pages = join ',', map { '"' . s{.*/}{}r . '"' } sort glob("'$root'/*.html");
        return reply($client, 200, 'application/json',
            qq({"title":"$title","pages":[$pages],"pid":$$}\n));
    }
    my $file = "$root$path";
    $file .= '/index.html' if -d $file;
    # Reject paths that could escape the root directory.
    my $escapes_root = $path =~ m{(^|/)\.\.?(/|$)};
    my $page;
    return reply($client, 404, 'text/plain', "not found\n") if $escapes_root || !-f $file || !open $page, '<:raw', $file;
    local $/;
    my ($extension) = $file =~ /\.(\w+)$/;
    my %kinds = (html => 'text/html; charset=utf-8', css => 'text/css', svg => 'image/svg+xml', txt => 'text/plain');
    return reply($client, 200, $kinds{ $extension // '' } // 'application/octet-stream', <$page>);
}

sub reply {
    my ($client, $status, $kind, $body) = @_;
    my %reasons = (200 => 'OK', 400 => 'Bad Request', 401 => 'Unauthorized', 404 => 'Not Found', 503 => 'Service Unavailable');
    print $client "HTTP/1.1 $status $reasons{$status}\r\nContent-Type: $kind\r\nContent-Length: ", length($body),
        "\r\nConnection: close\r\n\r\n", $body;
}
