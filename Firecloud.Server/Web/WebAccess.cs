// Authentication and authorization for the HTTP server. Users log in with HTTP Basic authentication, and AccessPolicy determines
// the permissions of users and anonymous clients.
//
// To prevent cross-site request forgery, every request that changes state must carry a custom header, which browsers allow only
// on same-origin requests.
//
// To prevent DNS rebinding, anonymous requests are served only if the Host header is an IP address, localhost or a name of this
// node.
using System.Net;
using System.Net.Http.Headers;
using System.Runtime.InteropServices;
using System.Security.Cryptography;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Server.Access;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;

namespace Firecloud.Server.Web;

/// <summary>The middleware that authenticates, authorizes and audits HTTP requests.</summary>
/// <param name="settings">The settings of the node.</param>
/// <param name="users">The users that may log in.</param>
/// <param name="audit">The audit log for failed logins and for requests that change state.</param>
/// <param name="requiresClientCertificate">True if clients must present a TLS certificate.</param>
internal sealed class WebAccess(NodeSettings settings, UserRegistry users, AuditLog audit, bool requiresClientCertificate)
{
    /// <summary>
    /// The name of the header that every state-changing request must carry, as protection against cross-site request forgery.
    /// </summary>
    public const string CsrfHeader = "X-Firecloud";

    private const string LoginRequired = "Authentication required. " + AccessPolicy.Remedy;

    // The headers that identify a proxied request. They are checked because a proxy on this machine makes remote clients appear
    // to be local.
    private static readonly string[] ProxyHeaders = ["Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Real-IP"];

    /// <summary>Returns the principal that this middleware assigned to a request.</summary>
    public static Principal GetUser(HttpContext context) => (Principal)context.Items[typeof(Principal)]!;

    /// <summary>Returns true unless the method of a request is GET or HEAD.</summary>
    public static bool ChangesState(HttpRequest request) =>
        !HttpMethods.IsGet(request.Method) && !HttpMethods.IsHead(request.Method);

    /// <summary>
    /// Passes an authorized request to the next middleware, and rejects any other request with an error response.
    /// </summary>
    public async Task InvokeAsync(HttpContext context, RequestDelegate next)
    {
        try
        {
            await ServeAsync(context, next);
        }
        finally
        {
            var status = context.Response.StatusCode;
            var isDenied = status is StatusCodes.Status401Unauthorized or StatusCodes.Status403Forbidden;
            if (isDenied && audit.Kind != AuditKind.Off && !context.Items.ContainsKey(typeof(AuditLog)))
            {
                var user = context.Items[typeof(Principal)] is Principal { Level: > AccessLevel.None } known ? known : null;
                var path = KeyEndpoints.GetRawPath(context) ?? context.Request.Path.ToString();
                audit.Log(user, context.Connection.RemoteIpAddress, $"{context.Request.Method} {path}", status);
            }
        }
    }

    /// <summary>Records that a request has its own audit entry, so that its denial is not logged a second time.</summary>
    public static void MarkAudited(HttpContext context) => context.Items[typeof(AuditLog)] = null;

    // Detects cross-origin requests, with which a web page could probe whether a key exists. Browsers send Sec-Fetch-Site only
    // over TLS and to localhost. Elsewhere, every navigation (marked by Upgrade-Insecure-Requests) counts as cross-origin.
    private static bool MayBeFromForeignPage(IHeaderDictionary headers) =>
        headers["Sec-Fetch-Site"] is [var site, ..]
            ? site is not ("same-origin" or "none")
            : headers.UpgradeInsecureRequests.Count > 0;

    private async Task ServeAsync(HttpContext context, RequestDelegate next)
    {
        AddSecurityHeaders(context.Response.Headers);
        var request = context.Request;
        if (HealthEndpoints.IsProbe(request))
        {
            // Health probes need no authentication, because they reveal no sensitive information.
            await next(context);
            return;
        }
        if (GetRejectionReason(context) is { } rejection)
        {
            await JsonResponses.WriteErrorAsync(context, StatusCodes.Status403Forbidden, rejection);
            return;
        }
        if (await AuthenticateAsync(context) is not { } user)
            return;
        context.Items[typeof(Principal)] = user;
        using var revocation = user.Credential?.Revoked.UnsafeRegister(static state => ((HttpContext)state!).Abort(), context);
        // A transaction may be read-only, so its endpoint authorizes and audits the writes after it has parsed the body.
        var changesState = ChangesState(request) && !TxnEndpoint.Matches(request);
        var required = GetRequiredLevel(request.Path, changesState);
        // The deletion of a range is audited like an admin command, because it can delete as much as FLUSHALL.
        var deletedRange = changesState ? RangeEndpoints.GetDeletedRange(context) : null;
        var isAdmin = required == AccessLevel.Admin || deletedRange is not null;
        // Audit requests that change state. Clients that have no rights at all are audited as denials.
        var isAudited = changesState && user.Level > AccessLevel.None && audit.Includes(isAdmin);
        if (isAudited)
            await audit.Output.WaitForAuditBacklogAsync(context.RequestAborted);
        // If the handler throws, the audit log records this default status, 504, which means that the outcome is unknown.
        var status = StatusCodes.Status504GatewayTimeout;
        try
        {
            var isAllowed = AccessPolicy.Authorize(user, required) == AccessDecision.Allowed;
            await (isAllowed ? next(context) : DenyAsync(context, required));
            status = context.Response.StatusCode;
        }
        catch (BadHttpRequestException e)
        {
            status = e.StatusCode;
            throw;
        }
        finally
        {
            if (isAudited)
            {
                MarkAudited(context);
                // For a write to a key, log the raw path. ASP.NET Core removes "." and ".." segments from Request.Path, although
                // they may be part of the key.
                var keyPath = required == AccessLevel.Write ? KeyEndpoints.GetRawPath(context) : null;
                audit.Log(
                    user,
                    context.Connection.RemoteIpAddress,
                    $"{request.Method} {deletedRange ?? keyPath ?? request.Path.ToString()}",
                    status
                );
            }
        }
    }

    private static void AddSecurityHeaders(IHeaderDictionary headers)
    {
        headers["Cross-Origin-Resource-Policy"] = "same-origin";
        headers.ContentSecurityPolicy = "default-src 'self'; frame-ancestors 'none'; form-action 'self'; base-uri 'none'";
        headers.XContentTypeOptions = "nosniff";
        headers.CacheControl = "no-store";
    }

    // Returns the reason why a request is forbidden for every user, or null if the request may proceed to authentication.
    private string? GetRejectionReason(HttpContext context)
    {
        var request = context.Request;
        if (settings.Security.Certificate.Length > 0 && !request.IsHttps)
            return "TLS is required. Use an https:// URL.";
        if (requiresClientCertificate && context.Connection.ClientCertificate is null)
            return "A client certificate is required. Present a certificate that was issued by the CA in firecloud.security.tls.client-ca.";
        var changesState = ChangesState(request);
        if (changesState && !request.Headers.ContainsKey(CsrfHeader))
            return $"Requests that change state must include the header '{CsrfHeader}: 1'.";
        if (
            MayBeFromForeignPage(request.Headers)
            && !request.Headers.ContainsKey(CsrfHeader)
            && GetRequiredLevel(request.Path, changesState) > AccessLevel.Status
        )
            return $"The request may come from another site. Use the node's web page, or include the header '{CsrfHeader}: 1'.";
        return null;
    }

    /// <summary>Sends the error response for a request whose user lacks the required access level.</summary>
    public Task DenyAsync(HttpContext context, AccessLevel required) =>
        GetUser(context) is { IsAnonymous: false } user
            ? JsonResponses.WriteErrorAsync(
                context,
                StatusCodes.Status403Forbidden,
                $"User {user.Name} does not have permission to {(required == AccessLevel.Admin ? "administer the cluster" : required == AccessLevel.Read ? "read" : "write")}. See firecloud.security.users."
            )
            : ChallengeAsync(context, LoginRequired);

    // Returns the access level that a request requires. The path comparisons ignore case and a trailing slash, as routing does.
    // An API path that is not listed here requires Read, or Write if the request changes state.
    private static AccessLevel GetRequiredLevel(PathString path, bool changesState) =>
        path.StartsWithSegments(MemberEndpoints.Path) ? AccessLevel.Admin
        : changesState ? AccessLevel.Write
        : !path.StartsWithSegments("/api")
        || path.StartsWithSegments("/api/v1/status")
        || path.StartsWithSegments("/api/v1/events")
            ? AccessLevel.Status
        : AccessLevel.Read;

    // Returns the principal of the request. If authentication fails, sends an error response and returns null.
    private async Task<Principal?> AuthenticateAsync(HttpContext context)
    {
        // A password takes precedence over the certificate, which never grants admin rights.
        if (
            users.HasUsers
            && AuthenticationHeaderValue.TryParse(context.Request.Headers.Authorization, out var authorization)
            && authorization.Scheme.Equals("Basic", StringComparison.OrdinalIgnoreCase)
            && authorization.Parameter is { } credentials
            && TryDecodeCredentials(credentials, out var name, out var password)
        )
        {
            // Reuse the connection's last login if the credentials match, even while logins from its address are throttled. A
            // mismatch clears that login, so that a client sharing the connection through a proxy cannot guess the password
            // without being throttled.
            var connection = context.Features.GetRequiredFeature<HttpConnection>();
            if (
                connection.Login is { User.Credential: { IsRevoked: false } credential } previous
                && AreEqual(previous.Credentials, credentials)
            )
                return credential.User;
            connection.Login = null;
            var login = await LogInAsync(context, name, password);
            connection.Login = login.User is null ? null : (credentials, login.User);
            if (login.User is not null)
                return login.User;
            MarkAudited(context);
            await ChallengeAsync(context, login.Error!);
            return null;
        }
        if (GetCertificateUser(context) is { } certificateUser)
            return certificateUser;
        var anonymous = settings.Access.Anonymous;
        if (anonymous.Level == AccessLevel.None || requiresClientCertificate || CheckAnonymousOrigin(context) is not { } reason)
            return anonymous;
        await ChallengeAsync(context, users.HasUsers ? LoginRequired : reason);
        return null;
    }

    private Task<LoginResult> LogInAsync(HttpContext context, string name, byte[] password)
    {
        var remoteAddress = context.Connection.RemoteIpAddress;
        return users.LogInAsync(name, password, remoteAddress, currentUser: null, AuditFailure, context.RequestAborted);

        // A successful login is not audited, because HTTP Basic logs in on every request. Requests that change state are
        // audited separately.
        void AuditFailure(LoginResult login)
        {
            if (login.User is null)
                audit.LogLogin(remoteAddress, users.GetAuditName(name), login);
        }
    }

    // Responds with 401 and a Basic authentication challenge, or with 403 if no users are configured. Without users, a challenge
    // would only make the browser show a useless password prompt instead of the error.
    private Task ChallengeAsync(HttpContext context, string error)
    {
        if (!users.HasUsers)
            return JsonResponses.WriteErrorAsync(context, StatusCodes.Status403Forbidden, error);
        context.Response.Headers.WWWAuthenticate = "Basic realm=\"Firecloud\", charset=\"UTF-8\"";
        return JsonResponses.WriteErrorAsync(context, StatusCodes.Status401Unauthorized, error);
    }

    private Principal? GetCertificateUser(HttpContext context) =>
        settings.Security.SubjectIsUser
        && context.Connection.ClientCertificate is { } certificate
        && ServerTls.GetCommonName(certificate) is { } name
            ? users.Find(name)
            : null;

    // Returns the reason why this request is not eligible for anonymous access, or null if it is eligible.
    private string? CheckAnonymousOrigin(HttpContext context)
    {
        var connection = context.Connection;
        var isLocal =
            connection.RemoteIpAddress is not { } remoteAddress
            || IPAddress.IsLoopback(remoteAddress)
            || remoteAddress.Equals(connection.LocalIpAddress);
        if (settings.Security.IsProtected && (!isLocal || ProxyHeaders.Any(context.Request.Headers.ContainsKey)))
        {
            return "Firecloud is running in protected mode and accepts only local clients, because no users or client certificates are configured. "
                + "To allow remote clients, set firecloud.security.users.";
        }
        var host = context.Request.Host.Host;
        return
            host == "localhost"
            || host.Equals(settings.Address.Host, StringComparison.OrdinalIgnoreCase)
            || host.Equals(Environment.MachineName, StringComparison.OrdinalIgnoreCase)
            || IPAddress.TryParse(host.Trim('[', ']'), out _)
            ? null
            : $"The host name '{host}' is not allowed for anonymous access. Use the IP address of the node, or configure firecloud.security.users and log in.";
    }

    private static bool AreEqual(string left, string right) =>
        CryptographicOperations.FixedTimeEquals(MemoryMarshal.AsBytes(left.AsSpan()), MemoryMarshal.AsBytes(right.AsSpan()));

    private static bool TryDecodeCredentials(string text, out string name, out byte[] password)
    {
        name = "";
        password = [];
        var bytes = new byte[text.Length];
        if (
            !Convert.TryFromBase64String(text, bytes, out var length)
            || bytes.AsSpan(0, length).IndexOf((byte)':') is not (>= 0 and var end)
        )
            return false;
        name = Encoding.UTF8.GetString(bytes, 0, end);
        password = bytes[(end + 1)..length];
        return true;
    }
}
