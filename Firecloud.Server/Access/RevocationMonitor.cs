using System.Collections.Concurrent;
using System.Security.Cryptography.X509Certificates;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Http.Features;

namespace Firecloud.Server.Access;

/// <summary>
/// Periodically revalidates the client certificates of a listener's open connections, and closes each connection whose
/// certificate is rejected.
/// </summary>
internal sealed class RevocationMonitor : IAsyncDisposable
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);

    private readonly ConcurrentDictionary<ConnectionContext, Entry> _connections = new();
    private readonly ServerTls? _tls;
    private readonly Timer? _timer;
    private readonly Lock _checking = new();

    /// <param name="tls">
    /// The TLS settings of the listener. If no revocation lists are configured, the monitor does nothing.
    /// </param>
    public RevocationMonitor(ServerTls? tls)
    {
        if (tls is not { ChecksRevocation: true })
            return;
        _tls = tls;
        _timer = new Timer(_ => Check(), null, Interval, Interval);
    }

    /// <summary>Tracks a connection until it ends. This middleware must run after the TLS handshake.</summary>
    public async Task TrackAsync(ConnectionContext context, ConnectionDelegate next)
    {
        // Copy the certificate's bytes, because the TLS stream owns the certificate object and will dispose it.
        if (_tls is not null && context.Features.Get<ITlsConnectionFeature>()?.ClientCertificate is { } certificate)
            _connections[context] = new Entry(Convert.ToBase64String(certificate.RawData));
        try
        {
            await next(context);
        }
        finally
        {
            _connections.TryRemove(context, out _);
        }
    }

    public ValueTask DisposeAsync() => _timer?.DisposeAsync() ?? ValueTask.CompletedTask;

    private void Check()
    {
        if (_connections.IsEmpty || !_checking.TryEnter())
            return;
        try
        {
            // Validation is expensive, so each distinct certificate is validated once for all of its connections. Validation is
            // repeated only when the revocation lists change or cannot be read.
            var version = _tls!.RevocationVersion();
            var stale = _connections.Where(c => version is null || c.Value.CheckedVersion != version);
            foreach (var connections in stale.GroupBy(c => c.Value.Certificate))
            {
                using var certificate = X509CertificateLoader.LoadCertificate(Convert.FromBase64String(connections.Key));
                var reason = _tls.Validate(certificate, presentedChain: null);
                foreach (var (context, entry) in connections)
                {
                    entry.CheckedVersion = version;
                    if (reason is not null)
                        Abort(context, reason);
                }
            }
        }
        finally
        {
            _checking.Exit();
        }
    }

    private static void Abort(ConnectionContext context, string reason)
    {
        try
        {
            context.Abort(new ConnectionAbortedException($"The client certificate is no longer accepted: {reason}"));
        }
        catch (ObjectDisposedException)
        {
            // The connection ended during the check.
        }
    }

    private sealed class Entry(string certificate)
    {
        public string Certificate => certificate;

        public (int Reloads, int Expired)? CheckedVersion { get; set; }
    }
}
