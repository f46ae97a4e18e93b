// KeyRing.cs - the secrets that this process holds, as keys: those of the members, and those with which clients come.
// Each secret is drawn to one key by HKDF-SHA256 (RFC 5869); everything else is expanded from that key under a label, so that no
// two uses share a key. A secret's id, in every header, is derived too: the order of the lists does not matter.
//
// IDS      one byte, so several clients may have the same one: then each of their keys is tried, at the handshake only. Within a
//          session all keys are those of one owner, whose ids differ.
using System.Buffers.Text;
using System.Security.Cryptography;
using System.Text;
using Akka.Configuration;

namespace Firecloud.Transport.Sealing;

/// <summary>One secret.</summary>
/// <param name="Id">Names it in headers; 1 to 255.</param>
/// <param name="Index">Its place in the ring.</param>
/// <param name="Owner">Whom it proves.</param>
/// <param name="Root">32 bytes; what all keys are expanded from.</param>
internal sealed record SecretKey(byte Id, int Index, KeyOwner Owner, byte[] Root)
{
    /// <summary>Who proves only this one is a client.</summary>
    public bool IsClients => Owner.IsClient;

    /// <summary>Expands a key.</summary>
    /// <param name="info">What it is for.</param>
    /// <param name="key">Filled.</param>
    public void Expand(ReadOnlySpan<byte> info, Span<byte> key) => HKDF.Expand(HashAlgorithmName.SHA256, Root, key, info);

    /// <summary>Neither keys nor anything derived from them belongs into a log.</summary>
    public override string ToString() => $"secret {Id} of {Owner.Name}";
}

/// <summary>Whose secrets prove the same: the members, or one client.</summary>
/// <param name="name">For people; of a client also its identity.</param>
/// <param name="isClient">False for the members.</param>
internal sealed class KeyOwner(string name, bool isClient)
{
    private readonly List<SecretKey> _keys = [];

    public string Name => name;

    public bool IsClient => isClient;

    /// <summary>In the order given: newest first.</summary>
    public IReadOnlyList<SecretKey> Keys => _keys;

    /// <summary>Its key with an id, null for none.</summary>
    public SecretKey? Find(byte id)
    {
        foreach (var key in _keys)
        {
            if (key.Id == id)
                return key;
        }
        return null;
    }

    public void Add(SecretKey key) => _keys.Add(key);
}

internal sealed class KeyRing
{
    /// <summary>Most secrets of one owner: more are never needed to rotate.</summary>
    public const int MaxSecrets = 8;

    /// <summary>Most secrets of clients together.</summary>
    public const int MaxClients = 1_024;

    /// <summary>Name of clients whose secret has none.</summary>
    public const string Unnamed = "clients";

    /// <summary>Keys with one id: what a forged handshake costs is bounded. Among 1,024 random ones 16 never meet.</summary>
    private const int MaxWithOneId = 32;

    private readonly SecretKey[][] _byId = [.. Enumerable.Repeat(Array.Empty<SecretKey>(), 256)];
    private readonly List<SecretKey> _keys = [];
    private readonly List<KeyOwner> _clients = [];

    /// <summary>Makes the ring.</summary>
    /// <param name="members">At least one; the first is used to send.</param>
    /// <param name="clients">The accepted client secrets, each with the name of its client.</param>
    /// <exception cref="ConfigurationException">A secret is there twice, or two of one owner have the same id by
    /// chance.</exception>
    public KeyRing(IReadOnlyList<string> members, IReadOnlyList<(string Name, string Secret)> clients)
    {
        MemberOwner = new KeyOwner("members", isClient: false);
        foreach (var secret in members)
            Add(MemberOwner, secret);
        foreach (var (name, secret) in clients)
            Add(ClientNamed(name), secret);
    }

    /// <summary>All who have the members' secrets.</summary>
    public KeyOwner MemberOwner { get; }

    /// <summary>The members' keys, in the order given.</summary>
    public IReadOnlyList<SecretKey> Members => MemberOwner.Keys;

    /// <summary>Each client, in the order given.</summary>
    public IReadOnlyList<KeyOwner> Clients => _clients;

    /// <summary>Every key, by <see cref="SecretKey.Index"/>.</summary>
    public IReadOnlyList<SecretKey> Keys => _keys;

    /// <summary>The keys with an id, members' first; empty for one that this process doesn't have.</summary>
    public ReadOnlySpan<SecretKey> WithId(byte id) => _byId[id];

    /// <summary>The secret for clients that belongs to a secret of the members: it can't be turned back.</summary>
    public static string ClientSecret(string members)
    {
        Span<byte> derived = stackalloc byte[32];
        HKDF.Expand(HashAlgorithmName.SHA256, Root(members), derived, "firecloud-udp clients"u8);
        return Base64Url.EncodeToString(derived);
    }

    private static byte[] Root(string secret) =>
        HKDF.Extract(HashAlgorithmName.SHA256, Encoding.UTF8.GetBytes(secret), "firecloud-udp 1"u8.ToArray());

    private KeyOwner ClientNamed(string name)
    {
        if (_clients.Find(c => c.Name == name) is { } known)
            return known;
        _clients.Add(new KeyOwner(name, isClient: true));
        return _clients[^1];
    }

    private void Add(KeyOwner owner, string secret)
    {
        var root = Root(secret);
        Span<byte> id = stackalloc byte[1];
        HKDF.Expand(HashAlgorithmName.SHA256, root, id, "firecloud-udp key id"u8);
        if (id[0] == 0)
            id[0] = 0xFF; // 0 means that there is no seal
        var key = new SecretKey(id[0], _keys.Count, owner, root);
        foreach (var other in _byId[key.Id])
        {
            if (other.Root.AsSpan().SequenceEqual(root))
            {
                throw new ConfigurationException(
                    $"{NameOf(owner)} and {NameOf(other.Owner, other)} are the same secret. "
                        + "Each must be there once; every client needs another one than members and other clients."
                );
            }
            if (other.Owner == owner)
            {
                throw new ConfigurationException(
                    $"{NameOf(owner)} and {NameOf(other.Owner, other)} have the same key id by chance (1 in 255). "
                        + "Choose another new secret."
                );
            }
        }
        if (_byId[key.Id].Length >= MaxWithOneId)
        {
            throw new ConfigurationException(
                $"{NameOf(owner)} has a key id that {MaxWithOneId} others have already. Choose another secret."
            );
        }
        _keys.Add(key);
        owner.Add(key);
        _byId[key.Id] = [.. _byId[key.Id], key];
    }

    private static string NameOf(KeyOwner owner, SecretKey? key = null)
    {
        var at = key is null ? owner.Keys.Count : owner.Keys.ToList().IndexOf(key);
        var list =
            !owner.IsClient ? "secrets"
            : owner.Name == Unnamed ? "client-secrets (or what is derived from secrets)"
            : $"client-secrets, client {owner.Name},";
        return $"{UdpSettings.Section}.{list}[{at}]";
    }
}
