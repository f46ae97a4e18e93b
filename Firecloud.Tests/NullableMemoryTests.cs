using System.Diagnostics.CodeAnalysis;
using Mono.Cecil;
using Mono.Cecil.Cil;
using Xunit;

namespace Firecloud.Tests;

/// <summary>
/// C# converts a null array to an empty Memory, ReadOnlyMemory or ArraySegment without a warning, even when the target type is
/// nullable. These tests find such conversions in the compiled code.
/// </summary>
public sealed class NullableMemoryTests
{
    private static readonly string[] MemoryTypes = ["Memory`1", "ReadOnlyMemory`1", "ArraySegment`1"];

    [Fact, Trait("Category", "Extended")]
    public void Compiled_code_never_implicitly_converts_a_null_array_to_an_empty_Memory_struct()
    {
        var files = Directory.GetFiles(
            AppContext.BaseDirectory,
            "firecloud*.dll",
            new EnumerationOptions { MatchCasing = MatchCasing.CaseInsensitive }
        );
        foreach (var project in ProductProject.All.Where(project => project.HasAssembly))
            Assert.Contains($"{project.Name}.dll", files.Select(Path.GetFileName));
        var found = files.SelectMany(file => FindConversions(file, type => type.Name != nameof(Examples))).ToList();
        Assert.True(
            found.Count == 0,
            "These methods may turn null into empty memory. Check for null in a separate statement and call the constructor:\n"
                + string.Join('\n', found)
        );
    }

    [Fact]
    public void Assembly_scan_detects_each_kind_of_expression_that_converts_a_null_array_to_a_Memory_struct()
    {
        var found = FindConversions(typeof(Examples).Assembly.Location, type => type.Name == nameof(Examples));
        Assert.Equal(
            [nameof(Examples.Conditional), nameof(Examples.Switch), nameof(Examples.NullArray), nameof(Examples.Coalesce)],
            found.Select(name => name.Split('.')[^1])
        );
    }

    private static List<string> FindConversions(string file, Func<TypeDefinition, bool> includes)
    {
        // Reading method bodies from the file would cost a system call for almost every seek.
        using var module = ModuleDefinition.ReadModule(file, new ReaderParameters { InMemory = true });
        return
        [
            .. module
                .GetTypes()
                .Where(includes)
                .SelectMany(type => type.Methods)
                .Where(method => method.HasBody && method.Body.Instructions.Any(MayLoseNull))
                .Select(method => $"{method.DeclaringType.FullName}.{method.Name}"),
        ];
    }

    // Matches a null literal that is converted to a memory type, or an array conversion whose result is wrapped in Nullable<T>.
    private static bool MayLoseNull(Instruction instruction) =>
        instruction.OpCode == OpCodes.Ldnull
            ? ConvertsArray(NextExecutedInstruction(instruction))
            : ConvertsArray(instruction)
                && NextExecutedInstruction(instruction).Operand
                    is MethodReference { Name: ".ctor", DeclaringType.Name: "Nullable`1" };

    private static bool ConvertsArray(Instruction instruction) =>
        instruction.Operand is MethodReference { Name: "op_Implicit", Parameters: [{ ParameterType.IsArray: true }] } method
        && MemoryTypes.Contains(method.DeclaringType.Name);

    private static Instruction NextExecutedInstruction(Instruction instruction) =>
        instruction.Next is { OpCode.FlowControl: FlowControl.Branch, Operand: Instruction target } ? target : instruction.Next;

    private static class Examples
    {
        public static ReadOnlyMemory<byte>? Conditional(bool isAbsent, ReadOnlyMemory<byte> value) => isAbsent ? null : value;

        [SuppressMessage("Performance", "CA1517", Justification = "The example needs the conversion of Memory.")]
        public static Memory<byte>? Switch(int kind, Memory<byte> value) =>
            kind switch
            {
                0 => null,
                _ => value,
            };

        public static ArraySegment<byte>? NullArray(byte[]? value) => value!;

        public static ReadOnlyMemory<byte>? Coalesce(byte[]? first, byte[]? second) => first ?? second;

        public static ReadOnlyMemory<byte>? Correct(byte[]? value) =>
            value is null ? default(ReadOnlyMemory<byte>?) : new ReadOnlyMemory<byte>(value);
    }
}
