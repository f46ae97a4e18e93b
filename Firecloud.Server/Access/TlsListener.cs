using System.Buffers;
using System.Collections.Concurrent;
using System.Net.Security;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.AspNetCore.Server.Kestrel.Core.Features;
using Microsoft.AspNetCore.Server.Kestrel.Https;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace Firecloud.Server.Access;

/// <summary>
/// Runs the TLS sessions of one listener. Each handshake uses the current certificates, and a session ends when its client
/// certificate is no longer trusted.
/// </summary>
/// <param name="tls">The certificates of the node.</param>
/// <param name="handshakeTimeout">The time within which a client must complete the handshake.</param>
/// <param name="warnings">The log for rejected clients, or null.</param>
internal sealed class TlsListener(ServerTls tls, TimeSpan handshakeTimeout, ClientWarnings? warnings)
{
    private static readonly TimeSpan RevalidationInterval = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan CloseTimeout = TimeSpan.FromSeconds(1);

    private readonly ConcurrentDictionary<ConnectionContext, AcceptedChain> _sessions = new();

    /// <summary>
    /// Gets a value indicating whether clients without TLS or without a certificate can connect, as health probes must. The
    /// application must then refuse all other requests of such clients.
    /// </summary>
    public bool AdmitsProbes { get; init; }

    /// <summary>Adds TLS to the pipeline of a listener.</summary>
    public void AddTo(ListenOptions listen)
    {
        ConnectionDelegate? application = null;
        if (AdmitsProbes)
            listen.Use(secure => context => SelectProtocolAsync(context, secure, application!));
        listen.Use(next => context => StartHandshakeAsync(context, next));
        listen.UseHttps(
            new TlsHandshakeCallbackOptions
            {
                HandshakeTimeout = handshakeTimeout,
                OnConnection = handshake => ValueTask.FromResult(CreateOptions(handshake.Connection)),
            }
        );
        listen.Use(next =>
        {
            application = next;
            return context => RunSessionAsync(context, next);
        });
        if (tls.RequiresClientCertificate)
            _ = RevalidateAsync(listen.ApplicationServices.GetRequiredService<IHostApplicationLifetime>().ApplicationStopping);
    }

    private Task StartHandshakeAsync(ConnectionContext context, ConnectionDelegate next)
    {
        var transport = new HandshakeTransport(context, HandshakeTransport.SharedQueue);
        context.Features.Set(transport);
        context.Transport = transport;
        var records = new TlsRecordReader(context, violation => Disconnect(context, violation));
        context.Features.Set(records);
        context.Transport = records;
        return next(context);
    }

    private void Disconnect(ConnectionContext context, string reason)
    {
        warnings?.LogWarning(308, $"Disconnected client {context.RemoteEndPoint}: {reason}");
        context.Abort(new ConnectionAbortedException(reason));
    }

    private async Task SelectProtocolAsync(ConnectionContext context, ConnectionDelegate secure, ConnectionDelegate plain)
    {
        ConnectionDelegate next;
        try
        {
            using var timeout = new CancellationTokenSource(handshakeTimeout);
            var input = (await context.Transport.Input.ReadAsync(timeout.Token)).Buffer;
            next = new SequenceReader<byte>(input).IsNext(TlsRecordMeter.HandshakeType) ? secure : plain;
            context.Transport.Input.AdvanceTo(input.Start);
        }
        catch (Exception e) when (e is OperationCanceledException or IOException)
        {
            return;
        }
        await next(context);
    }

    private SslServerAuthenticationOptions CreateOptions(ConnectionContext context)
    {
        var options = new SslServerAuthenticationOptions { ServerCertificateContext = tls.Certificate };
        if (tls.Clients is not { } trust)
            return options;
        options.ClientCertificateRequired = true;
        options.CertificateChainPolicy = trust.CreatePolicy();
        // A session ticket omits the client's intermediate certificates, so a resumed session could not be validated.
        options.AllowTlsResume = false;
        options.RemoteCertificateValidationCallback = (_, certificate, chain, errors) =>
        {
            if (certificate is not null && chain is not null)
                return Accept(context, trust, chain, isValid: errors == SslPolicyErrors.None);
            if (!AdmitsProbes)
                Report(context, "the client presented none; use a certificate from firecloud.security.tls.client-ca");
            return AdmitsProbes;
        };
        return options;
    }

    private bool Accept(ConnectionContext context, ClientTrust trust, X509Chain chain, bool isValid)
    {
        var decision = trust.Check(chain, isValid);
        if (decision.Rejection is { } reason)
        {
            Report(context, $"{reason} ({chain.ChainElements.FirstOrDefault()?.Certificate.Subject})");
            return false;
        }
        var pem = string.Join('\n', chain.ChainElements.Select(element => element.Certificate.ExportCertificatePem()));
        context.Features.Set(new AcceptedChain(pem, trust, decision.ValidUntil));
        return true;
    }

    private async Task RunSessionAsync(ConnectionContext context, ConnectionDelegate next)
    {
        context.Features.Get<HandshakeTransport>()!.IsEstablished = true;
        await Task.Yield(); // The session must not occupy a handshake thread.
        var stream = context.Features.Get<ISslStreamFeature>()!.SslStream;
        var records = context.Features.Get<TlsRecordReader>()!;
        records.Meter.OnEstablished(hasKeyUpdates: stream.SslProtocol >= SslProtocols.Tls13);
        var input = TlsTransport.CreateInput(stream, records);
        context.Transport = new TlsTransport(input, context.Transport.Output);
        if (context.Features.Get<AcceptedChain>() is { } chain)
            _sessions[context] = chain;
        try
        {
            await next(context);
        }
        finally
        {
            _sessions.TryRemove(context, out _);
        }
        await input.CompleteAsync();
        try
        {
            // Kestrel sends no close_notify alert, without which OpenSSL clients report a truncated stream.
            await context.Transport.Output.CompleteAsync();
            await stream.ShutdownAsync().WaitAsync(CloseTimeout);
        }
        catch (Exception e) when (e is IOException or OperationCanceledException or InvalidOperationException or TimeoutException)
        {
            // The connection is already closed, or the client does not read.
        }
    }

    // Periodically revalidates the client certificates of open sessions. Polling detects expiry and reloaded trust settings, even
    // for a handshake that was in progress during the reload.
    private async Task RevalidateAsync(CancellationToken stopping)
    {
        using var timer = new PeriodicTimer(RevalidationInterval);
        await using var registration = stopping.Register(timer.Dispose);
        while (await timer.WaitForNextTickAsync(CancellationToken.None))
        {
            var trust = tls.Clients!;
            var now = TlsFiles.Now;
            var stale = _sessions.Where(session => session.Value.Trust != trust || session.Value.ValidUntil < now);
            // Validation is expensive, so each distinct chain is validated once for all of its sessions.
            foreach (var sessions in stale.GroupBy(session => session.Value.Pem))
            {
                var decision = trust.Validate(sessions.Key);
                foreach (var (context, chain) in sessions)
                {
                    if (decision.Rejection is null)
                        _sessions.TryUpdate(context, new AcceptedChain(sessions.Key, trust, decision.ValidUntil), chain);
                    else if (_sessions.TryRemove(context, out _))
                        Abort(context, decision.Rejection);
                }
            }
        }
    }

    private void Abort(ConnectionContext context, string reason)
    {
        try
        {
            context.Abort(new ConnectionAbortedException($"The client certificate is no longer accepted: {reason}"));
            Report(context, reason);
        }
        catch (ObjectDisposedException)
        {
            // The connection ended during the validation.
        }
    }

    private void Report(ConnectionContext context, string reason) =>
        warnings?.LogWarning(310, $"Rejected the certificate of client {context.RemoteEndPoint}: {reason}");

    private sealed record AcceptedChain(string Pem, ClientTrust Trust, DateTimeOffset ValidUntil);
}
