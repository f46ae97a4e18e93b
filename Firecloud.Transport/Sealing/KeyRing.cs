// Holds the keys derived from the member secrets and the client secrets. HKDF-SHA256 (RFC 5869) extracts one root key from each
// secret. All other keys are expanded from the root key with distinct labels, so that no two purposes share a key. The key ID in
// each datagram header is also derived from the secret, so the order of the configured secrets does not affect it.
//
// A key ID is one byte, so the IDs of different secrets can collide. The receiver then tries each matching key. A session only
// uses the keys of one identity, which is the cluster members or a single client.
using System.Buffers.Binary;
using System.Buffers.Text;
using System.Security.Cryptography;
using System.Text;
using Akka.Configuration;
using Firecloud.Transport.Addresses;

namespace Firecloud.Transport.Sealing;

/// <summary>A configured secret and its derived root key.</summary>
/// <param name="Id">The key ID that identifies the secret in datagram headers, from 1 to 255.</param>
/// <param name="Owner">The identity that the secret authenticates.</param>
/// <param name="Root">The 32-byte root key from which all other keys are expanded.</param>
internal sealed record SecretKey(byte Id, KeyOwner Owner, byte[] Root)
{
    /// <summary>Gets whether this is a client secret rather than a member secret.</summary>
    public bool IsClientSecret => Owner.IsClient;

    /// <summary>Gets or sets whether the secret has been removed from the configuration.</summary>
    public bool IsRevoked { get; set; }

    /// <summary>Derives a key from the root key with HKDF-Expand.</summary>
    /// <param name="info">The label that identifies the purpose of the key.</param>
    /// <param name="key">The buffer that receives the derived key.</param>
    public void Expand(ReadOnlySpan<byte> info, Span<byte> key) => HKDF.Expand(HashAlgorithmName.SHA256, Root, key, info);

    /// <summary>Returns a description of the secret that contains no key material and is safe to log.</summary>
    public override string ToString() => $"secret {Id} of {Owner.Name}";
}

/// <summary>An identity that one or more secrets authenticate: either the cluster members or one client.</summary>
/// <param name="name">The display name, which is also the identity of a client.</param>
/// <param name="isClient">True for a client, and false for the cluster members.</param>
internal sealed class KeyOwner(string name, bool isClient)
{
    private volatile SecretKey[] _keys = [];

    public string Name => name;

    public bool IsClient => isClient;

    /// <summary>Gets the secret keys that authenticate this identity, in the configured order (newest first).</summary>
    public IReadOnlyList<SecretKey> Keys => _keys;

    public void Add(SecretKey key) => _keys = [.. _keys, key];

    /// <summary>
    /// Replaces this identity's keys with those from a reloaded configuration. Unchanged keys keep their existing instances.
    /// </summary>
    public KeyOwner Adopt(KeyOwner next)
    {
        _keys =
        [
            .. next.Keys.Select(key =>
                Array.Find(_keys, kept => kept.Root.AsSpan().SequenceEqual(key.Root)) ?? key with { Owner = this }
            ),
        ];
        return this;
    }
}

internal sealed class KeyRing
{
    /// <summary>The maximum number of secrets that the members or one client may have, for example during a rotation.</summary>
    public const int MaxSecrets = 8;

    /// <summary>The maximum total number of client secrets.</summary>
    public const int MaxClientSecrets = 1_024;

    /// <summary>The name given to clients whose secret has no name.</summary>
    public const string DefaultClientName = "clients";

    /// <summary>
    /// The maximum number of keys that may share a key ID. The limit bounds the decryption attempts that a forged handshake can
    /// cause. Random collisions among 1,024 keys stay far below the limit.
    /// </summary>
    private const int MaxKeysPerId = 32;

    private volatile SecretKey[][] _byId = [.. Enumerable.Repeat(Array.Empty<SecretKey>(), 256)];
    private volatile List<KeyOwner> _clients = [];

    /// <summary>Derives the keys for the configured secrets.</summary>
    /// <param name="members">
    /// The member secrets, of which there must be at least one. The first secret is used for sending.
    /// </param>
    /// <param name="clients">The accepted client secrets, each with the name of its client.</param>
    /// <exception cref="ConfigurationException">A secret is listed twice, or too many secrets share a key ID.</exception>
    public KeyRing(IReadOnlyList<string> members, IReadOnlyList<(string Name, string Secret)> clients)
    {
        MemberSecrets = members;
        MemberOwner = new KeyOwner("members", isClient: false);
        foreach (var secret in members)
            Add(MemberOwner, secret);
        foreach (var (name, secret) in clients)
            Add(GetOrAddClient(name), secret);
        ClientsChecksum = ComputeClientsChecksum();
    }

    /// <summary>Gets the identity that is assigned to peers that authenticate with a secret of the cluster members.</summary>
    public KeyOwner MemberOwner { get; }

    /// <summary>Gets the secret keys that cluster members use, in the order in which they are configured.</summary>
    public IReadOnlyList<SecretKey> Members => MemberOwner.Keys;

    /// <summary>
    /// Gets the member secrets. They are kept so that reloaded client secrets can be checked for conflicts with them.
    /// </summary>
    public IReadOnlyList<string> MemberSecrets { get; }

    /// <summary>Gets the client identities in configuration order.</summary>
    public IReadOnlyList<KeyOwner> Clients => _clients;

    /// <summary>
    /// Gets an order-independent checksum of the client names and secrets. It is computed from one-way hashes, so it does not
    /// expose the secrets.
    /// </summary>
    public uint ClientsChecksum { get; private set; }

    /// <summary>Returns the keys with the given ID, member keys first. The result is empty if the ID is unknown.</summary>
    public ReadOnlySpan<SecretKey> FindById(byte id) => _byId[id];

    /// <summary>Derives a client secret from a member secret. The derivation is one-way.</summary>
    public static string DeriveClientSecret(string memberSecret)
    {
        Span<byte> derived = stackalloc byte[32];
        HKDF.Expand(HashAlgorithmName.SHA256, ExtractRootKey(memberSecret), derived, "firecloud-udp clients"u8);
        return Base64Url.EncodeToString(derived);
    }

    /// <summary>Replaces the client secrets with those of the given key ring, and marks the removed secrets as revoked.</summary>
    public void ReplaceClients(KeyRing next)
    {
        var previousKeys = _clients.SelectMany(client => client.Keys).ToList();
        // Reuse the KeyOwner instance of each client that is still configured, because sessions compare identities by reference.
        _clients = [.. next.Clients.Select(client => _clients.Find(old => old.Name == client.Name)?.Adopt(client) ?? client)];
        var keys = Members.Concat(_clients.SelectMany(client => client.Keys)).ToLookup(key => (int)key.Id);
        ClientsChecksum = next.ClientsChecksum;
        _byId = [.. Enumerable.Range(0, _byId.Length).Select(id => keys[id].ToArray())];
        foreach (var key in previousKeys)
            key.IsRevoked = !keys[key.Id].Contains(key);
    }

    private static byte[] ExtractRootKey(string secret) =>
        HKDF.Extract(HashAlgorithmName.SHA256, Encoding.UTF8.GetBytes(secret), "firecloud-udp 1"u8.ToArray());

    private uint ComputeClientsChecksum()
    {
        var checksum = 0u;
        Span<byte> derived = stackalloc byte[sizeof(uint)];
        foreach (var key in _clients.SelectMany(client => client.Keys))
        {
            key.Expand(Encoding.UTF8.GetBytes($"firecloud-udp checksum {key.Owner.Name}"), derived);
            checksum ^= BinaryPrimitives.ReadUInt32LittleEndian(derived);
        }
        return checksum;
    }

    private KeyOwner GetOrAddClient(string name)
    {
        if (_clients.Find(c => c.Name == name) is { } existing)
            return existing;
        _clients.Add(new KeyOwner(name, isClient: true));
        return _clients[^1];
    }

    private void Add(KeyOwner owner, string secret)
    {
        var root = ExtractRootKey(secret);
        Span<byte> id = stackalloc byte[1];
        HKDF.Expand(HashAlgorithmName.SHA256, root, id, "firecloud-udp key id"u8);
        if (id[0] == 0)
            id[0] = 0xFF; // Key ID 0 is reserved for unencrypted datagrams.
        var key = new SecretKey(id[0], owner, root);
        foreach (var other in _byId[key.Id])
        {
            if (other.Root.AsSpan().SequenceEqual(root))
            {
                throw new ConfigurationException(
                    $"{GetSettingName(owner)} and {GetSettingName(other.Owner, other)} are the same secret. "
                        + "List each secret only once, and give every client a secret that differs from those of the members and of other clients."
                );
            }
        }
        if (_byId[key.Id].Length >= MaxKeysPerId)
        {
            throw new ConfigurationException(
                $"{GetSettingName(owner)} has the same key ID as {MaxKeysPerId} other secrets, which is the limit. Generate a different secret."
            );
        }
        owner.Add(key);
        _byId[key.Id] = [.. _byId[key.Id], key];
    }

    private static string GetSettingName(KeyOwner owner, SecretKey? key = null)
    {
        var index = key is null ? owner.Keys.Count : owner.Keys.ToList().IndexOf(key);
        var list =
            !owner.IsClient ? "secrets"
            : owner.Name == DefaultClientName ? "client-secrets (or the client secrets derived from secrets)"
            : $"client-secrets, client {owner.Name},";
        return $"{TransportConstants.SecuritySection}.{list}[{index}]";
    }
}
