using Akka.Configuration;
using Firecloud.Common.Settings;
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
    internal SecuritySettings(ConfigReader reader, bool hasUserList)
    {
        HasUserList = hasUserList;
        if (reader.ReadString("anonymous-access") != "auto")
            AnonymousLevel = reader.ReadChoice<AccessLevel>("anonymous-access", "auto, none, status, read, write or admin");
        else if (hasUserList)
            AnonymousLevel = AccessLevel.None;
        IsProtected = reader.ReadBoolean("protected-mode");
        Users = UserSettings.ReadAll(reader);
        Audit = reader.ReadChoice<AuditKind>("audit", "off, admin (logins and admin commands) or writes (all writes as well)");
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

    /// <summary>Gets the access level of anonymous clients, or null to derive it from the secret and TLS settings.</summary>
    public AccessLevel? AnonymousLevel { get; }

    /// <summary>
    /// Gets a value indicating whether protected mode is enabled. In this mode, the node serves only local clients unless users
    /// or client certificates are configured.
    /// </summary>
    public bool IsProtected { get; }

    /// <summary>Gets the users of all listeners.</summary>
    public IReadOnlyList<UserSettings> Users { get; }

    /// <summary>
    /// Gets a value indicating whether a user list is configured, which disables the default rights of anonymous clients and of
    /// unnamed client secrets. An empty list counts too, so that removing the last user does not restore those rights.
    /// </summary>
    public bool HasUserList { get; }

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

    /// <summary>Throws if the UDP port would admit, without a credential, the clients that these settings restrict.</summary>
    /// <param name="hasSecret">Whether the node has a member secret.</param>
    /// <param name="servesKv739">Whether the kv739 protocol is enabled explicitly.</param>
    /// <exception cref="ConfigurationException">A restriction would have no effect on the UDP port.</exception>
    public void ThrowIfBypassed(bool hasSecret, bool servesKv739)
    {
        var restriction =
            HasUserList ? "users"
            : ClientCa.Length > 0 ? "tls.client-ca"
            : AnonymousLevel < AccessLevel.Write ? "anonymous-access"
            : null;
        if (restriction is not null && !hasSecret)
        {
            throw new ConfigurationException(
                $"{Secrets.Section}.{restriction} requires a member secret, because the UDP port would give full access without a credential. "
                    + "Create one with (umask 077; firecloud new-secret > FILE), and set "
                    + $"{Secrets.Section}.secrets = [\"file:FILE\"] on all nodes."
            );
        }
        if (servesKv739 && ClientCa.Length > 0)
        {
            throw new ConfigurationException(
                $"firecloud.kv739 = on: the protocol cannot present the certificate that {Secrets.Section}.tls.client-ca requires. Turn it off."
            );
        }
        if (servesKv739 && HasUserList && AnonymousLevel < AccessLevel.Read)
        {
            throw new ConfigurationException(
                $"firecloud.kv739 = on: the protocol has no login, but {Secrets.Section}.users requires one. Turn it off, or set "
                    + $"{Secrets.Section}.anonymous-access to read or write."
            );
        }
    }

    /// <summary>Throws if a <c>security</c> section is outside <c>firecloud</c>, where it would be silently ignored.</summary>
    /// <param name="user">The user's configuration, without the defaults.</param>
    /// <exception cref="ConfigurationException">A security setting would be ignored.</exception>
    public static void ThrowIfMisplaced(Config user)
    {
        var paths = UnknownKeys.GetPaths(user.Root).ToList();
        foreach (var unset in UnknownKeys.GetPaths(NodeSettings.Reference, Secrets.Section).Except(paths))
        {
            if (paths.Find(path => $".{path}".EndsWith(unset["firecloud".Length..], StringComparison.Ordinal)) is { } misplaced)
                throw new ConfigurationException(
                    $"The setting {SecretText.Redact(misplaced)} is in the wrong section and has no effect. Move it to {unset}."
                );
        }
    }
}
