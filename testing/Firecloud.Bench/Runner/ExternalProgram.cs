using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Runner;

/// <summary>An external program that a benchmark requires.</summary>
internal sealed record ExternalProgram(string Name, string InstallCommand)
{
    public static readonly ExternalProgram Etcd = new("etcd", "RUNLEVEL=1 apt-get install etcd-server");
    public static readonly ExternalProgram EtcdClient = new("etcdctl", "apt-get install etcd-client");
    public static readonly ExternalProgram Redis = new("redis-server", "RUNLEVEL=1 apt-get install redis-server");
    public static readonly ExternalProgram RedisTools = new("redis-benchmark", "apt-get install redis-tools");
    public static readonly ExternalProgram Garnet = new("garnet-server", "dotnet tool install --global garnet-server");

    /// <summary>Gets a message with the remedy if the program is missing, or null if it is installed.</summary>
    public string? UnsupportedReason =>
        Command.IsInstalled(Name) ? null : $"{Name} is not installed. To install it, run: {InstallCommand}";
}
