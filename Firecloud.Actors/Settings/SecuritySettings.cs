using Akka.Configuration;
using Firecloud.Transport.Settings;

namespace Firecloud.Actors.Settings;

/// <summary>Specifies which events are written to the audit log.</summary>
internal enum AuditKind
{
    /// <summary>No events are logged.</summary>
    Off,

    /// <summary>Logins and admin commands are logged.</summary>
    Admin,

    /// <summary>Logins, admin commands and all writes are logged.</summary>
    Writes,
}

/// <summary>Contains the users, TLS files and audit level of all listeners, from the <c>firecloud.security</c> section.</summary>
internal sealed class SecuritySettings
{
    internal SecuritySettings(ConfigReader reader)
    {
        AnonymousLevel = reader.ReadString("anonymous-access") switch
        {
            "auto" => null,
            "none" => AccessLevel.None,
            "status" => AccessLevel.Status,
            "read" => AccessLevel.Read,
            "write" => AccessLevel.Write,
            "admin" => AccessLevel.Admin,
            var other => throw reader.InvalidSetting(
                "anonymous-access",
                other,
                "must be auto, none, status, read, write or admin."
            ),
        };
        IsProtected = reader.ReadBoolean("protected-mode");
        Users = UserSettings.ReadAll(reader);
        RequiresClientsUser = reader.ReadBoolean("require-clients-user") || Users.Count > 0;
        Audit = reader.ReadString("audit") switch
        {
            "off" => AuditKind.Off,
            "admin" => AuditKind.Admin,
            "writes" => AuditKind.Writes,
            var other => throw reader.InvalidSetting(
                "audit",
                other,
                "must be off, admin (logins and admin commands) or writes (all writes as well)."
            ),
        };
        Certificate = reader.ReadPemPath("tls.certificate");
        CertificateKey = reader.ReadPemPath("tls.key");
        ClientCa = reader.ReadPemPath("tls.client-ca");
        ClientCrl = reader.ReadPemPath("tls.client-crl");
        SubjectIsUser = reader.ReadBoolean("tls.subject-is-user");
        if (Certificate.Length > 0 != CertificateKey.Length > 0)
        {
            throw reader.InvalidSetting(
                "tls.certificate",
                $"\"{Certificate}\"",
                $"tls.key = \"{CertificateKey}\": set both the certificate and the key, or neither."
            );
        }
        if (ClientCa.Length > 0 && Certificate.Length == 0)
        {
            throw reader.InvalidSetting(
                "tls.client-ca",
                $"\"{ClientCa}\"",
                "client certificates require TLS. Set tls.certificate and tls.key as well."
            );
        }
        if ((ClientCrl.Length > 0 || SubjectIsUser) && ClientCa.Length == 0)
        {
            throw reader.InvalidSetting(
                ClientCrl.Length > 0 ? "tls.client-crl" : "tls.subject-is-user",
                ClientCrl.Length > 0 ? $"\"{ClientCrl}\"" : "on",
                "this setting requires client certificates. Set tls.client-ca as well."
            );
        }
    }

    /// <summary>Gets the level of clients that have not logged in, or null if the setting is <c>auto</c>.</summary>
    public AccessLevel? AnonymousLevel { get; }

    /// <summary>
    /// Gets a value indicating whether protected mode is enabled. In this mode, the node serves only local clients unless users
    /// or client certificates are configured.
    /// </summary>
    public bool IsProtected { get; }

    /// <summary>Gets the users of all listeners.</summary>
    public IReadOnlyList<UserSettings> Users { get; }

    /// <summary>Gets a value indicating whether unnamed client secrets have no rights without the user "clients".</summary>
    public bool RequiresClientsUser { get; }

    /// <summary>Gets the kinds of events that are written to the audit log.</summary>
    public AuditKind Audit { get; }

    /// <summary>Gets the path of the PEM file with the server certificate. An empty string disables TLS.</summary>
    public string Certificate { get; }

    /// <summary>Gets the path of the PEM file with the private key of the server certificate.</summary>
    public string CertificateKey { get; }

    /// <summary>
    /// Gets the path of the PEM file with the certificate authorities for client certificates. An empty string means that clients
    /// need no certificate.
    /// </summary>
    public string ClientCa { get; }

    /// <summary>
    /// Gets the path of the file with the certificate revocation lists. An empty string disables revocation checks.
    /// </summary>
    public string ClientCrl { get; }

    /// <summary>
    /// Gets a value indicating whether a client certificate can replace a password. If true, a client is logged in as the user
    /// whose name matches the certificate subject.
    /// </summary>
    public bool SubjectIsUser { get; }

    /// <summary>
    /// Disables the default rights of anonymous clients and of unnamed client secrets if a configuration has a user list. This
    /// also applies to an empty list, so that removing the last user does not open the node.
    /// </summary>
    /// <param name="user">The user's configuration, without the defaults.</param>
    public static Config ResolveDefaultAccess(Config user)
    {
        if (SettingTypes.Find(user, "firecloud.security.users") is null)
            return user;
        var overrides = "firecloud.security.require-clients-user = on";
        if (SettingTypes.Find(user, "firecloud.security.anonymous-access")?.GetString() is null or "auto")
            overrides += "\nfirecloud.security.anonymous-access = none";
        return ConfigurationFactory.ParseString(overrides).WithFallback(user);
    }
}
