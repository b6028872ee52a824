// Runs the driver that the first argument names, so that one dotnet build serves both.
public static class Program
{
    public static int Main(string[] arguments)
    {
        if (arguments[0] == nameof(Driver)) return Driver.Main(arguments[1..]);
        EventsDriver.Main(arguments[1..]);
        return 0;
    }
}
