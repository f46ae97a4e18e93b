using Firecloud.Common.Files;
using Firecloud.Common.Settings;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Commands.Node;

/// <summary>The validated description of a new cluster, from which <c>init</c> writes all files.</summary>
internal sealed class ClusterPlan
{
    private const int FirstControlPort = 8908;
    private const int FirstHttpPort = 9808;
    private const int FirstRespPort = 7379;
    private const int FirstSentinelPort = 7479;
    private const int FirstRespClusterPort = 7579;

    /// <summary>Gets the members, with the master first.</summary>
    public required List<Member> Members { get; init; }

    /// <summary>Gets the output directory of each member.</summary>
    public required List<string> Directories { get; init; }

    /// <summary>Gets the zone of each member.</summary>
    public required IReadOnlyList<string?> Zones { get; init; }

    /// <summary>Gets the data directory, or null for the default.</summary>
    public required string? DataDirectory { get; init; }

    /// <summary>Gets the content of the file with the member secret.</summary>
    public required string Secret { get; init; }

    /// <summary>Gets the users.</summary>
    public required List<InitialUser> Users { get; init; }

    /// <summary>Gets the names that every certificate has in addition to its machine's address.</summary>
    public required List<string> TlsNames { get; init; }

    /// <summary>Gets the environment file of the scheduled backup, or null if there is no repository.</summary>
    public required string? BackupVariables { get; init; }

    /// <summary>Gets the votes of each member. If their number is even, the first gets a second vote to break ties.</summary>
    public IEnumerable<int> Votes => Members.Select((_, i) => i == 0 && Members.Count % 2 == 0 ? 2 : 1);

    /// <summary>Writes the credentials of the clients to an existing directory, and the files of each machine below it.</summary>
    public void Write(string root)
    {
        using var authority = CertificateAuthority.Create(root);
        // The file has no line break, which would become part of the password in a Kubernetes Secret.
        foreach (var user in Users.Where(user => user.Password is not null))
            DurableFiles.Write(Path.Combine(root, user.PasswordFile), user.Password!);
        WriteClientSecrets(root);
        if (BackupVariables is not null)
            DurableFiles.Write(Path.Combine(root, BackupEnvironment.FileName), BackupVariables);
        var admin = Users.Single(user => user.Name == InitialUser.AdminName);
        foreach (var (node, directory) in Directories.Index())
        {
            Directory.CreateDirectory(directory);
            authority.Issue(directory, [Members[node].Host, .. TlsNames]);
            WriteClientSecrets(directory);
            DurableFiles.Write(Path.Combine(directory, "secret"), Secret);
            DurableFiles.Write(Path.Combine(directory, admin.PasswordFile), admin.Password + "\n");
            DurableFiles.Write(Path.Combine(directory, "cluster-id"), "");
            DurableFiles.Write(Path.Combine(directory, "firecloud.conf"), FormatConfig(node));
            DurableFiles.SyncDirectoryAndAncestors(directory);
        }
    }

    // The nodes of one machine take consecutive ports, except for those that are their data ports.
    private static int GetControlPort(Member member, List<Member> colocated) =>
        Enumerable
            .Range(FirstControlPort, 2 * colocated.Count)
            .Except(colocated.Select(other => (int)other.Port))
            .ElementAt(colocated.IndexOf(member));

    private static string GetDataDirectory(string path, bool isShared)
    {
        var isUnique = path.Contains("{node}", StringComparison.Ordinal) || path.Contains("{address}", StringComparison.Ordinal);
        return isShared && !isUnique ? Path.Combine(path, "node-{node}") : path;
    }

    private void WriteClientSecrets(string directory)
    {
        foreach (var user in Users.Where(user => user.Secret is not null))
            DurableFiles.Write(Path.Combine(directory, user.SecretFile), user.Secret + "\n");
    }

    private string FormatConfig(int node)
    {
        var member = Members[node];
        var colocated = Members.FindAll(other => MachineAddresses.AreOnSameMachine(other, member));
        // A node with a loopback address runs on this machine, so its paths point into the generated directory.
        var isLocal = MachineAddresses.IsLoopback(member);
        var prefix = isLocal ? Path.GetFullPath($"{Directories[node]}/") : "/etc/firecloud/";
        var defaultData = isLocal ? $"{prefix}data" : "/var/lib/firecloud/node-{node}";
        var data = DataDirectory is null ? defaultData : GetDataDirectory(DataDirectory, isShared: colocated.Count > 1);
        var users = Users.Select(user => Hocon.Quote(user.Entry));
        var clientSecrets = Users
            .Where(user => user.Secret is not null)
            .Select(user => $"{{ name = {Hocon.Quote(user.Name)}, secret = {FileReference(user.SecretFile)} }}");
        return $$"""
            # To print all settings, including defaults, run: firecloud config --config firecloud.conf
            firecloud {
              # The zero-based index of this node in the members list.
              node = {{node}}
              members = {{Hocon.List(Members)}}
              votes = [{{string.Join(", ", Votes)}}]
              # The node stores the cluster's ID in this file, so that it refuses requests after the loss of all disks.
              cluster-id = {{FileReference("cluster-id")}}
              # The failure zone of this machine, such as its rack. A node without a zone counts as a zone of its own.
              zone = {{Hocon.Quote(Zones[node] ?? "")}}
              storage.data-dir = {{Hocon.Quote(data)}}
              # The UDP port of the control plane, which the other nodes must be able to reach.
              control.port = {{GetControlPort(member, colocated)}}

              # The listeners for Redis clients, and for the web UI, metrics and health probes. All use TLS and the users below.
              resp.listen = {{ListenAddress(FirstRespPort)}}
              resp.sentinel.listen = {{ListenAddress(FirstSentinelPort)}}
              resp.cluster.listen = {{ListenAddress(FirstRespClusterPort)}}
              http.listen = {{ListenAddress(FirstHttpPort)}}

              security {
                secrets = [{{FileReference("secret")}}]
                # `firecloud new-certificate` renews these files.
                tls.certificate = {{Hocon.Quote($"{prefix}tls.crt")}}
                tls.key = {{Hocon.Quote($"{prefix}tls.key")}}
                # Each entry is NAME HASH RIGHTS [PREFIX …]. `firecloud new-password FILE` prints the hash of a new password.
                users = [
                  {{string.Join("\n      ", users)}}
                ]
                # A .NET client has the rights of the user with the name of its secret, which `firecloud new-secret` generates.
                client-secrets = [
                  {{string.Join("\n      ", clientSecrets)}}
                ]
              }
            }

            """;

        string FileReference(string name) => Hocon.Quote($"file:{prefix}{name}");

        string ListenAddress(int firstPort) =>
            Hocon.Quote($"{(isLocal ? member.Host : "*")}:{firstPort + colocated.IndexOf(member)}");
    }
}
