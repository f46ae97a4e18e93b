using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using Firecloud.Actors.Node;
using Firecloud.Client;
using Firecloud.TestSupport.Processes;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;
using Xunit;

namespace Firecloud.Tests.Client;

/// <summary>Checks the shape of the client's public API by reflection.</summary>
public sealed class PublicSurfaceTests
{
    private const BindingFlags Declared =
        BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.Instance | BindingFlags.Static | BindingFlags.DeclaredOnly;

    private static readonly Assembly Library = typeof(FirecloudClient).Assembly;

    [Fact]
    public void Public_API_uses_no_type_of_another_Firecloud_assembly()
    {
        var leaks =
            from type in Library.GetExportedTypes()
            from used in GetSignatureTypes(type).SelectMany(Flatten)
            where used.Assembly != Library && used.Assembly.FullName!.StartsWith("Firecloud", StringComparison.Ordinal)
            select $"{type.Name} exposes {used.FullName}";
        Assert.Empty(leaks.Distinct());
    }

    [Fact]
    public void IFirecloudClient_declares_every_public_instance_member_of_FirecloudClient_with_the_same_parameters()
    {
        var declared = typeof(IFirecloudClient).GetInterfaces().Append(typeof(IFirecloudClient)).SelectMany(t => t.GetMethods());
        var implemented = typeof(FirecloudClient).GetMethods(Declared).Where(m => m is { IsPublic: true, IsStatic: false });
        Assert.Equal(Describe(declared), Describe(implemented));

        static IEnumerable<string> Describe(IEnumerable<MethodInfo> methods) =>
            methods
                .Select(m =>
                    $"{m.Name}({string.Join(", ", m.GetParameters().Select(p => $"{p} {p.IsOptional} {p.DefaultValue}"))})"
                )
                .Order(StringComparer.Ordinal);
    }

    [Fact]
    public void Public_API_is_in_one_namespace_and_excludes_the_backup_types() =>
        Assert.All(Library.GetExportedTypes(), type => Assert.Equal("Firecloud.Client", type.Namespace));

    [Fact]
    public void Extension_points_and_implementation_details_are_experimental()
    {
        MemberInfo[] members =
        [
            typeof(Frame),
            typeof(PeerIdentity),
            typeof(UdpTransport).GetMethod("FindPeer")!,
            typeof(FirecloudClientOptions).GetProperty("FastPath")!,
            typeof(ShardOwnershipChanged),
        ];
        Assert.All(members, member => Assert.True(member.IsDefined(typeof(ExperimentalAttribute))));
    }

    [Fact]
    public void Changelog_names_the_oldest_supported_client_of_the_latest_release()
    {
        var releases = File.ReadAllText(Path.Combine(Command.Root, "CHANGELOG.md")).Split("\n## ");
        Assert.Matches(
            @"The oldest supported \.NET client is \d+\.\d+\.\d+",
            releases.First(release => char.IsAsciiDigit(release[0]))
        );
    }

    [Fact]
    public void ClientCalls_contains_every_operation()
    {
        Type[] types = [typeof(IFirecloudClient), typeof(FirecloudClientExtensions), typeof(FirecloudJson)];
        var operations = types.SelectMany(t => t.GetMethods()).Select(m => m.Name);
        Assert.Equal(
            operations.Where(name => name.EndsWith("Async", StringComparison.Ordinal)).ToHashSet(),
            ClientCalls.All.Keys.Select(name => name.Split(' ')[0]).ToHashSet()
        );
    }

    // Properties and events are covered by their accessor methods.
    private static IEnumerable<Type> GetSignatureTypes(Type type)
    {
        var members = type.GetMembers(Declared).OfType<MethodBase>().Where(m => m.IsPublic || m.IsFamily || m.IsFamilyOrAssembly);
        return
        [
            type.BaseType ?? typeof(object),
            .. type.GetInterfaces().Where(i => i.IsVisible),
            .. type.GetFields(Declared).Where(f => f.IsPublic || f.IsFamily || f.IsFamilyOrAssembly).Select(f => f.FieldType),
            .. members.SelectMany(m => m.GetParameters()).Select(p => p.ParameterType),
            .. members.OfType<MethodInfo>().Select(m => m.ReturnType),
        ];
    }

    private static IEnumerable<Type> Flatten(Type type) =>
        type.GetElementType() is { } element ? Flatten(element) : [type, .. type.GenericTypeArguments.SelectMany(Flatten)];
}
